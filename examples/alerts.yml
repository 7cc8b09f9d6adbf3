# Prometheus alerting rules for the lock. List this file under `rule_files`, and adjust the thresholds to the normal
# load of your service. docs/monitoring.md#alerts lists the alerts, and docs/runbook.md says what to do about them.
#
# The rules assume that Prometheus scrapes at least every 30 s, and that all instances of one service have the same
# `job` and `source` labels.
#
# The rules work with both the toolkit's exporter and OpenTelemetry. An OpenTelemetry exporter may append `_total` or a
# unit to the name of a metric, which is why some rules match names with a regular expression.
groups:
    - name: redis-lock
      rules:
          # The total time spent on acquiring locks. The toolkit's exporter publishes only an average and a count, so
          # this rule multiplies them. Without rounding, floating-point error could make the total fall slightly, and
          # Prometheus would take that for a counter reset.
          - record: redis_lock:acquire_time_ms:total
            expr: round(exec_time_average{service="redis_lock"} * exec_time_count{service="redis_lock"})

          # The calls per second that ask for a lock, for each service.
          - record: redis_lock:acquire_calls:rate2m
            expr: >
                sum by (job, source) (rate(exec_count{service="redis_lock"}[2m])
                or rate(redis_lock_acquire_exec_count_total[2m]))

          - alert: RedisLockDown
            expr: sum by (job, source) (redis_lock_client_disconnected) > 0
            for: 1m
            labels: { severity: critical }
            annotations:
                summary: '{{ $value }} lock clients cannot reach Redis.'

          # Fires if a service has fewer leaders than elections. The rule assumes that all instances of the service
          # campaign for the same keys, and do not use `permits`. If several services campaign for one key, change the
          # rule to aggregate across those services.
          # Keep `for` above the TTL plus the grace period, because replacing a leader can take that long.
          - alert: RedisLockNoLeader
            expr: max by (job, source) (redis_lock_election_active) > sum by (job, source) (redis_lock_election_leading)
            for: 2m
            labels: { severity: critical }
            annotations:
                summary: An election has no leader.

          # If the leader callback keeps throwing, the processes take turns at leading briefly. RedisLockNoLeader can
          # miss that, because it resets whenever it sees a leader.
          - alert: RedisLockLeaderFailing
            expr: sum by (job, source) (rate({__name__=~"redis_lock_election_failed_terms(_total)?"}[2m])) > 0
            for: 3m
            labels: { severity: critical }
            annotations:
                summary: A leader callback keeps throwing.

          - alert: RedisLockLeaderOverdue
            expr: redis_lock_election_overdue > 0
            labels: { severity: critical }
            annotations:
                summary: A leader callback is still running one TTL after its leadership ended. Restart this process.

          - alert: RedisLockHeldTooLong
            expr: max by (job, source) ({__name__=~"redis_lock_lease_oldest_age(_milliseconds)?"}) / 1000 > 300
            labels: { severity: warning }
            annotations:
                summary: 'A lock has been held for {{ $value | humanizeDuration }}. Look for a stuck holder.'

          # A busy lock or semaphore turns some calls away by design. This alert and the next one therefore fire only
          # if that happens to more than 5% of all calls.
          - alert: RedisLockTimeouts
            expr: >
                sum by (job, source) (rate({__name__=~"redis_lock_acquire_timeout(_total)?"}[2m]))
                / redis_lock:acquire_calls:rate2m > 0.05
            for: 5m
            labels: { severity: warning }
            annotations:
                summary: More than 5% of the calls time out. Look for a hot key or a stuck holder.

          - alert: RedisLockQueueFull
            expr: >
                sum by (job, source) (rate({__name__=~"redis_lock_acquire_queue_full(_total)?"}[2m]))
                / redis_lock:acquire_calls:rate2m > 0.05
            for: 5m
            labels: { severity: warning }
            annotations:
                summary: More than 5% of the calls find the queue full (maxWaiters). Look for a hot key or a stuck holder.

          - alert: RedisLockAborts
            expr: >
                sum by (job, source) (rate({__name__=~"redis_lock_acquire_aborted(_total)?"}[2m]))
                / redis_lock:acquire_calls:rate2m > 0.1
            for: 5m
            labels: { severity: critical }
            annotations:
                summary: More than 10% of the calls are cancelled while they wait. Look for an overloaded key.

          - alert: RedisLockSlow
            expr: >
                sum by (job, source) (rate(redis_lock:acquire_time_ms:total[2m]) / 1000
                or rate({__name__=~"redis_lock_acquire_duration(_seconds)?_sum"}[2m]))
                / (redis_lock:acquire_calls:rate2m > 0) > 0.5
            for: 5m
            labels: { severity: warning }
            annotations:
                summary: Acquiring a lock takes more than 500 ms on average.

          # Candidates that are not the leader also wait for a lock. That is normal, so the rule subtracts them.
          - alert: RedisLockQueue
            expr: >
                sum by (job, source)
                (redis_lock_acquire_waiting - redis_lock_election_active + redis_lock_election_leading) > 20
            for: 2m
            labels: { severity: warning }
            annotations:
                summary: '{{ $value }} calls are waiting for locks.'

          # The error counters include timeouts. Those have their own alert, so the rule subtracts them.
          - alert: RedisLockErrors
            expr: >
                sum by (job, source) (rate(exec_errors{service="redis_lock"}[1m])
                or rate(redis_lock_acquire_exec_errors_total[1m]) + rate(redis_lock_renew_exec_errors_total[1m]))
                - sum by (job, source) (rate({__name__=~"redis_lock_acquire_timeout(_total)?"}[1m])) > 0.01
            for: 2m
            labels: { severity: critical }
            annotations:
                summary: Calls or renewals are failing for a reason other than contention.

          - alert: RedisLockConnectionLost
            expr: sum by (job, source) (increase({__name__=~"redis_lock_connection_lost(_total)?"}[5m])) > 0
            labels: { severity: warning }
            annotations:
                summary: The connection to Redis was lost.

          - alert: RedisLockLeaseLost
            expr: sum by (job, source) (increase({__name__=~"redis_lock_lease_lost(_total)?"}[5m])) > 0
            labels: { severity: critical }
            annotations:
                summary: A lock was lost before its holder released it, so two callers may have worked at once.
