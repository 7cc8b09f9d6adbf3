name: CI

on:
    push:
        branches: [main]
    pull_request:
    # A new release of the toolkit or a server can break an unchanged package, and one of ioredis can break an update.
    schedule:
        - cron: '17 4 * * 1'

permissions:
    contents: read

jobs:
    test:
        runs-on: ubuntu-latest
        timeout-minutes: 20
        strategy:
            fail-fast: false
            matrix:
                node: ['20.19', '22', '24', '26']
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: ${{ matrix.node }}
                  cache: npm
            # Runs `npm test` and `npm run test:mutants`.
            - run: .ci/run

    coverage:
        runs-on: ubuntu-latest
        timeout-minutes: 30
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
                  cache: npm
            - run: npm ci
            - run: npm run coverage

    servers:
        runs-on: ubuntu-latest
        timeout-minutes: 20
        strategy:
            fail-fast: false
            matrix:
                include:
                    - { package: redis-server=6.2, command: redis-server }
                    - { package: redis-server=8, command: redis-server }
                    - { package: valkey-server, command: valkey-server }
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
                  cache: npm
            - uses: mamba-org/setup-micromamba@v3
              with:
                  environment-name: server
                  create-args: --channel conda-forge ${{ matrix.package }}
            - run: npm ci
            - run: |
                  export REDIS_SERVER="$MAMBA_ROOT_PREFIX/envs/server/bin/${{ matrix.command }}"
                  "$REDIS_SERVER" --version
                  npm test

    # Users get the pinned version. This job shows early whether the next update of ioredis will need work.
    ioredis:
        if: github.event_name == 'schedule'
        runs-on: ubuntu-latest
        timeout-minutes: 20
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
                  cache: npm
            - run: npm ci
            - run: npm install --no-save ioredis@latest
            - run: npm run build
            - run: npm run test:compiled

    toolkit:
        runs-on: ubuntu-latest
        timeout-minutes: 20
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
                  cache: npm
            - name: Replace the shims with the real pip-services4 packages
              run: |
                  rm -r test/shims package-lock.json
                  npm pkg delete workspaces
                  npm install
                  npm ls pip-services4-components-node pip-services4-config-node pip-services4-container-node
            - run: npm run build
            - run: npm run test:compiled

    instructions:
        uses: ./.github/workflows/instructions.yml

    alerts:
        runs-on: ubuntu-latest
        timeout-minutes: 10
        steps:
            - uses: actions/checkout@v5
            - run: sudo apt-get update && sudo apt-get install -y prometheus
            - run: promtool test rules test/docs/alerts.yml

    fault-matrix:
        runs-on: ubuntu-latest
        timeout-minutes: 20
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
                  cache: npm
            - run: sudo apt-get update && sudo apt-get install -y nftables redis-server
            # Ubuntu restricts user namespaces, without which only the Cluster scenarios can run.
            - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
            - run: npm ci
            - run: npm run test:matrix -- --fail-on-skip

    chaos:
        runs-on: ubuntu-latest
        timeout-minutes: 30
        strategy:
            fail-fast: false
            matrix:
                schedule: [sequential, survivable]
        steps:
            - uses: actions/checkout@v5
            - uses: actions/setup-node@v5
              with:
                  node-version: '24'
                  cache: npm
            - run: sudo apt-get update && sudo apt-get install -y redis-server
            # Ubuntu restricts user namespaces, without which the run skips packet loss.
            - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
            - run: npm ci
            # A minute of faults on each topology. The report includes the seed.
            - run: npm run chaos -- --schedule ${{ matrix.schedule }} --minutes 1
