# The CI and release workflows call this one. See "Trying the printed instructions" in CONTRIBUTING.md.
name: Instructions

on: workflow_call

permissions:
    contents: read

jobs:
    instructions:
        runs-on: ubuntu-latest
        timeout-minutes: 20
        strategy:
            fail-fast: false
            matrix:
                include:
                    - { node: '20.19', npm: '10' }
                    - { node: latest, npm: latest }
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: ${{ matrix.node }}
            - run: npm install --global npm@${{ matrix.npm }}
            - run: sudo apt-get update && sudo apt-get install -y postgresql redis-server
            - run: npm ci
            - run: npm run test:instructions
