version: 2

updates:
    - package-ecosystem: npm
      directory: /
      schedule:
          interval: weekly
      versioning-strategy: increase-if-necessary
      groups:
          runtime:
              dependency-type: production
              # ioredis is pinned, and an update needs the checks in CONTRIBUTING.md, so it gets its own pull request.
              exclude-patterns: [ioredis]
          development:
              dependency-type: development
      ignore:
          # The types must be those of the oldest Node.js that the package supports.
          - dependency-name: '@types/node'
            update-types: ['version-update:semver-major']

    - package-ecosystem: github-actions
      directory: /
      schedule:
          interval: weekly
      groups:
          actions:
              patterns: ['*']
