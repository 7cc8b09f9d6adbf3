---
# A lock on Redis Cluster.
- descriptor: "pip-services:lock:redis:default:1.0"
  # List one or more nodes. The client discovers the other nodes through them.
  connections:
    - uri: redis://localhost:7000
    - uri: redis://localhost:7001
    - uri: redis://localhost:7002
  options:
    topology: cluster
