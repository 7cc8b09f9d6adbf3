---
# A lock on a primary that is managed by Redis Sentinel.
- descriptor: "pip-services:lock:redis:default:1.0"
  # List the addresses of the Sentinels, not those of the Redis servers.
  connections:
    - uri: redis://localhost:26379
    - uri: redis://localhost:26380
    - uri: redis://localhost:26381
  options:
    topology: sentinel
    # The name under which the Sentinels monitor the primary.
    sentinel_name: mymaster
