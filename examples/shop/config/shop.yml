- descriptor: "pip-services:logger:console:default:1.0" # reports outages and lost locks

- descriptor: "pip-services:discovery:static:default:1.0"
  redis:
    host: {{REDIS_SERVICE_HOST}}
    port: {{REDIS_SERVICE_PORT}}{{#unless REDIS_SERVICE_PORT}}6379{{/unless}}

- descriptor: "pip-services:credential-store:memory:default:1.0"
  redis:
    password: "{{{REDIS_PASS}}}"

# A restart or failover of Redis can admit a second holder: see docs/guarantees.md#which-option-to-set.
- descriptor: "pip-services:lock:redis:default:1.0"
  connection:
    discovery_key: redis
  {{#if REDIS_PASS}}
  credential:
    store_key: redis
  {{/if}}

- descriptor: "shop:database:postgres:default:1.0"
  connection:
    uri: "{{{POSTGRES_URI}}}"

- descriptor: "shop:service:default:default:1.0"

- descriptor: "shop:job:archive:default:1.0"

- descriptor: "shop:controller:http:default:1.0"

- descriptor: "shop:health-controller:http:default:1.0"

- descriptor: "pip-services:endpoint:http:default:1.0"
  connection:
    protocol: http
    host: "{{HTTP_HOST}}{{#unless HTTP_HOST}}localhost{{/unless}}"
    port: {{HTTP_PORT}}{{#unless HTTP_PORT}}8080{{/unless}}
