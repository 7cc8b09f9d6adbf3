---
# The container of examples/inventory-service. Each component is listed below those that it uses.
# GracefulProcessContainer opens them from top to bottom, and closes them from bottom to top, but the lock last.

- descriptor: "pip-services:logger:console:default:1.0"
  level: {{LOG_LEVEL}}{{#unless LOG_LEVEL}}info{{/unless}}

# The lock looks up its discovery_key here.
- descriptor: "pip-services:discovery:static:default:1.0"
  redis:
    host: {{REDIS_SERVICE_HOST}}
    port: {{REDIS_SERVICE_PORT}}{{#unless REDIS_SERVICE_PORT}}6379{{/unless}}

# The lock looks up its store_key here. Do not use a password with a semicolon, because this store cuts it off there.
- descriptor: "pip-services:credential-store:memory:default:1.0"
  redis:
    username: "{{{REDIS_USER}}}"
    password: "{{{REDIS_PASS}}}"

# LOCK_KIND=null selects the toolkit's lock that does nothing. `npm start` uses it to show what goes wrong without a lock.
- descriptor: "pip-services:lock:{{LOCK_KIND}}{{#unless LOCK_KIND}}redis{{/unless}}:default:1.0"
  connection:
    discovery_key: redis
  {{#if REDIS_PASS}}
  credential:
    store_key: redis
  {{/if}}
  options:
    # acquireLock waits for at most retries × retry_timeout, here 5 s. A shutdown lets each request finish, so this
    # wait and the work must together fit into the 25 s that the container allows. If a write hangs for longer, the
    # process exits, and leaves the lock to expire.
    retry_timeout: 100
    retries: 50

- descriptor: "inventory:service:default:default:1.0"
  warehouse:
    uri: {{WAREHOUSE_URI}}{{#unless WAREHOUSE_URI}}http://localhost:8081{{/unless}}
  options:
    lock_ttl: {{LOCK_TTL}}{{#unless LOCK_TTL}}30000{{/unless}}

# The endpoint opens last and closes first, so every request finds the other components open.
- descriptor: "inventory:endpoint:http:default:1.0"
  connection:
    host: "{{HTTP_HOST}}{{#unless HTTP_HOST}}127.0.0.1{{/unless}}"
    port: {{HTTP_PORT}}{{#unless HTTP_PORT}}8080{{/unless}}
