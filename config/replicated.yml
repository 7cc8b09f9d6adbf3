---
# A lock that admits no second holder when Redis restarts or fails over once. Every process must use the same options.
# docs/guarantees.md#restart-and-failover gives the conditions and the costs.
# Use a server that holds little other data, with the settings that docs/topologies.md#restarts-and-failovers names.
- descriptor: "pip-services:lock:redis:default:1.0"
  # This address must always lead to the primary. The options below also work with Sentinel and Cluster.
  connection:
    uri: redis://primary.example.com:6379
  options:
    ttl: 30000
    # A restarted server grants no locks for this long. No call may ask for a longer ttl or minHoldTime than this.
    grace_period: 30000
    # The number of replicas that each primary has. While one of them is down, no lock can be acquired or renewed.
    replicas: 1
