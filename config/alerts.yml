# Prometheus alerting rules for the lock. List this file under `rule_files`. docs/runbook.md explains the alerts.
#
# They work with the toolkit's exporter and with OpenTelemetry, whose exporters may append `_total` or a unit to a name.
# They assume a scrape interval of at most 30 s, and that the replicas of one service share their `job` and `source`
# labels. Adjust the thresholds to the service's normal load.
groups:
    - name: redis-lock
      rules:
          # The toolkit's exporter has no sum. Rounding keeps floating-point error from looking like a counter reset.
          - record: redis_lock:acquire_time_ms:total
            expr: round(exec_time_average{service="redis_lock"} * exec_time_count{service="redis_lock"})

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

          # Every election needs one leader. If several services campaign for one key, aggregate across them instead.
          # It assumes that all replicas campaign for the same keys, without `permits`.
          # Keep `for` above the TTL plus the grace period.
          - alert: RedisLockNoLeader
            expr: max by (job, source) (redis_lock_election_active) > sum by (job, source) (redis_lock_election_leading)
            for: 2m
            labels: { severity: critical }
            annotations:
                summary: An election has no leader.

          # Short terms that keep failing hide from RedisLockNoLeader.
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
                summary: A leader callback has outlasted its term, so this process no longer campaigns. Restart it.

          - alert: RedisLockHeldTooLong
            expr: max by (job, source) ({__name__=~"redis_lock_lease_oldest_age(_milliseconds)?"}) / 1000 > 300
            labels: { severity: warning }
            annotations:
                summary: 'A lock has been held for {{ $value | humanizeDuration }}. Look for a stuck holder.'

          # A busy lock or semaphore refuses some calls by design, so this alert and the next look at their share.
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
                summary: maxWaiters refuses more than 5% of the calls. Look for a hot key or a stuck holder.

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

          # The followers in an election wait too, and do not count.
          - alert: RedisLockQueue
            expr: >
                sum by (job, source)
                (redis_lock_acquire_waiting - redis_lock_election_active + redis_lock_election_leading) > 20
            for: 2m
            labels: { severity: warning }
            annotations:
                summary: '{{ $value }} calls are waiting for locks.'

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
                summary: A lock was lost before its holder released it.
