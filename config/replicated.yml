---
# A lock that keeps mutual exclusion through one restart or failover. Every process must use the same options
- descriptor: "pip-services:lock:redis:default:1.0"
  # An address that always leads to the primary. The same options work with Sentinel and Cluster
  connection:
    uri: redis://primary.example.com:6379
  options:
    ttl: 30000
    # A restarted server grants no locks for this long. It is also the longest TTL that a call may request
    grace_period: 30000
    # The number of replicas that each primary has. Locking stops while one of them is down,
    # except on a newly promoted primary
    replicas: 1
