---
# A lock on a primary that is managed by Redis Sentinel. docs/topologies.md#sentinel explains how to set it up safely.
# Apply docs/topologies.md#server-settings-for-sentinel, or a crash of the primary ends every lease.
# A restart or failover can admit a second holder: see docs/guarantees.md#which-option-to-set.
- descriptor: "pip-services:lock:redis:default:1.0"
  # List every Sentinel by a stable host name. Do not list the Redis servers.
  connections:
    - uri: redis://sentinel-1.example.com:26379
    - uri: redis://sentinel-2.example.com:26379
    - uri: redis://sentinel-3.example.com:26379
  # The password of the Redis servers. Add a username if they use ACLs.
  credential:
    password: "{{{REDIS_PASS}}}"
  # The password of the Sentinels. Remove this section if they require none.
  sentinel_credential:
    password: "{{{SENTINEL_PASS}}}"
  options:
    topology: sentinel
    # The name under which the Sentinels monitor the primary.
    sentinel_name: orders-production
