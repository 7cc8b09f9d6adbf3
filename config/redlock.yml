---
# A lock on three independent servers (Redlock). A caller holds the lock once a majority of them has granted it.
# Servers that have just started grant no locks for a grace period of 30 s, so that a restart admits no second holder.
# No call may ask for a longer ttl or minHoldTime than that. See docs/topologies.md#redlock.
- descriptor: "pip-services:lock:redis:default:1.0"
  # Every process must list the same servers in the same order.
  connections:
    - uri: redis://localhost:6379
    - uri: redis://localhost:6380
    - uri: redis://localhost:6381
  options:
    topology: redlock
