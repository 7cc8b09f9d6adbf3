# See "Releasing" in CONTRIBUTING.md.
name: Release

on:
    push:
        tags: ['v*']

permissions:
    contents: read

jobs:
    test:
        runs-on: ubuntu-latest
        timeout-minutes: 20
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
            - name: Check that the tag names the version in package.json
              run: |
                  version=$(node --print "require('./package.json').version")
                  if [ "$GITHUB_REF_NAME" != "v$version" ]; then
                      echo "::error::The tag is $GITHUB_REF_NAME, but package.json has version $version."
                      exit 1
                  fi
            - run: .ci/run
            - run: npm pack
            - uses: actions/upload-artifact@v6
              with:
                  name: package
                  path: '*.tgz'

    instructions:
        uses: ./.github/workflows/instructions.yml

    # Only this job can publish. It installs no dependencies, so none of their code runs with that permission.
    publish:
        needs: [test, instructions]
        runs-on: ubuntu-latest
        timeout-minutes: 10
        environment: npm
        permissions:
            id-token: write
        steps:
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
            - uses: actions/download-artifact@v7
              with:
                  name: package
            # npm authenticates this job as the package's trusted publisher, which needs npm 11.5.1 or later.
            - run: npm publish ./*.tgz --provenance --access public
