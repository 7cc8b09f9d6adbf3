---
# A lock with TLS and its own ACL user. docs/configuration.md#acl-permissions shows how to create the user.
# A restart or failover can admit a second holder: see docs/guarantees.md#which-option-to-set.
- descriptor: "pip-services:lock:redis:default:1.0"
  connection:
    host: redis.example.com
    port: 6379
    tls: true
  credential:
    username: locks
    password: "{{{REDIS_PASS}}}"
  options:
    # A running service must keep its prefix, or stay without one: see docs/operations.md#changing-the-keys-or-the-server.
    key_prefix: "app:" # The ACL allows only keys with this prefix.
    connect_timeout: 5000
    command_timeout: 3000
    tls:
      ca: /etc/ssl/redis-ca.pem
