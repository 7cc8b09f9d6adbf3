---
# A lock on Redis Cluster.
# Apply docs/topologies.md#server-settings-for-cluster, or a crash of a primary can end leases.
# A restart or failover can admit a second holder: see docs/guarantees.md#which-option-to-set.
- descriptor: "pip-services:lock:redis:default:1.0"
  # List one or more nodes. The client discovers the other nodes through them.
  connections:
    - uri: redis://localhost:7000
    - uri: redis://localhost:7001
    - uri: redis://localhost:7002
  options:
    topology: cluster
