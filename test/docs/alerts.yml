# Unit tests of examples/alerts.yml, for `promtool test rules`. A `source` label marks the series of the toolkit's
# exporter. The others are OpenTelemetry's: a and b as its own exporter names them, c as a Collector does.
rule_files: [../../examples/alerts.yml]
evaluation_interval: 30s
tests:
    - name: Healthy services raise nothing, with many followers or without elections
      interval: 1m
      input_series:
          - { series: 'redis_lock_election_active{job="o",instance="a"}', values: 25x30 }
          - { series: 'redis_lock_election_leading{job="o",instance="a"}', values: 0x30 }
          - { series: 'redis_lock_acquire_waiting{job="o",instance="a"}', values: 25x30 }
          - { series: 'redis_lock_election_active{job="o",instance="b"}', values: 25x30 }
          - { series: 'redis_lock_election_leading{job="o",instance="b"}', values: 25x30 }
          - { series: 'redis_lock_acquire_waiting{job="o",instance="b"}', values: 0x30 }
          - { series: 'redis_lock_lease_held{job="o",instance="b"}', values: 25x30 }
          - { series: 'redis_lock_lease_oldest_age{job="o",instance="b"}', values: 0x30 }
          - { series: 'redis_lock_election_active{source="t"}', values: 0x30 }
          - { series: 'redis_lock_election_leading{source="t"}', values: 0x30 }
          - { series: 'redis_lock_client_disconnected{source="t"}', values: 0x30 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS)
            eval_time: 30m

    - name: An outage raises alerts until it ends
      interval: 1m
      input_series:
          - { series: 'redis_lock_client_disconnected{job="o",instance="a"}', values: 0 1x29 0x5 }
          - { series: 'redis_lock_election_active{job="o",instance="a"}', values: 1x36 }
          - { series: 'redis_lock_election_leading{job="o",instance="a"}', values: 1 0x29 1x5 }
          - { series: 'redis_lock_connection_lost_total{job="o",instance="a"}', values: 0 1x35 }
          - { series: 'redis_lock_lease_lost{source="t"}', values: 0 1x35 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS{alertstate="firing"})
            eval_time: 4m
            exp_samples:
                - { labels: '{alertname="RedisLockDown"}', value: 1 }
                - { labels: '{alertname="RedisLockNoLeader"}', value: 1 }
                - { labels: '{alertname="RedisLockConnectionLost"}', value: 1 }
                - { labels: '{alertname="RedisLockLeaseLost"}', value: 1 }
          - expr: count by (alertname) (ALERTS{alertstate="firing"})
            eval_time: 30m
            exp_samples:
                - { labels: '{alertname="RedisLockDown"}', value: 1 }
                - { labels: '{alertname="RedisLockNoLeader"}', value: 1 }
          - expr: count by (alertname) (ALERTS)
            eval_time: 32m

    - name: A leader callback that keeps failing raises an alert until it stops, but a single failure does not
      interval: 1m
      input_series:
          - { series: 'redis_lock_election_failed_terms_total{job="o",instance="a"}', values: 0+60x10 600x5 }
          - { series: 'redis_lock_election_failed_terms{source="t"}', values: 0x5 1x10 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS{alertstate="firing"})
            eval_time: 9m
            exp_samples:
                - { labels: '{alertname="RedisLockLeaderFailing"}', value: 1 }
          - expr: count by (alertname) (ALERTS)
            eval_time: 14m

    - name: One of two elections has no leader, because of an overdue callback
      interval: 1m
      input_series:
          - { series: 'redis_lock_election_active{job="o",instance="a"}', values: 2x32 }
          - { series: 'redis_lock_election_leading{job="o",instance="a"}', values: 1x32 }
          - { series: 'redis_lock_election_active{job="o",instance="b"}', values: 2x32 }
          - { series: 'redis_lock_election_leading{job="o",instance="b"}', values: 0x30 1x1 }
          - { series: 'redis_lock_election_overdue{job="o",instance="b"}', values: 1x30 0x1 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS{alertstate="firing"})
            eval_time: 30m
            exp_samples:
                - { labels: '{alertname="RedisLockNoLeader"}', value: 1 }
                - { labels: '{alertname="RedisLockLeaderOverdue"}', value: 1 }
          - expr: count by (alertname) (ALERTS)
            eval_time: 32m

    - name: A holder is stuck
      interval: 1m
      input_series:
          - { series: 'redis_lock_lease_oldest_age{source="t"}', values: 0+60000x30 0 }
          - { series: 'redis_lock_lease_oldest_age_milliseconds{job="c"}', values: 0+60000x30 0 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS)
            eval_time: 4m
          - expr: count by (alertname) (ALERTS{alertstate="firing"})
            eval_time: 30m
            exp_samples:
                - { labels: '{alertname="RedisLockHeldTooLong"}', value: 2 }
          - expr: count by (alertname) (ALERTS)
            eval_time: 31m

    - name: A key is overloaded, which is not an error
      interval: 30s
      input_series:
          - { series: 'exec_count{source="t",service="redis_lock",command="acquire"}', values: 0+50x60 3000x10 }
          - { series: 'exec_errors{source="t",service="redis_lock",command="acquire"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_timeout{source="t"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_aborted{source="t"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_queue_full{source="t"}', values: 0+10x60 600x10 }
          - { series: 'exec_time_count{source="t",service="redis_lock",command="acquire"}', values: 0+50x60 3000x10 }
          - { series: 'exec_time_average{source="t",service="redis_lock",command="acquire"}', values: 900x72 }
          - { series: 'redis_lock_acquire_exec_count_total{job="c"}', values: 0+50x60 3000x10 }
          - { series: 'redis_lock_acquire_exec_errors_total{job="c"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_renew_exec_errors_total{job="c"}', values: 0x72 }
          - { series: 'redis_lock_acquire_timeout_total{job="c"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_aborted_total{job="c"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_queue_full_total{job="c"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_duration_seconds_sum{job="c"}', values: 0+45x60 2700x10 }
          - { series: 'redis_lock_acquire_waiting{job="c"}', values: 21x60 0x10 }
          - { series: 'redis_lock_election_active{job="c"}', values: 0x72 }
          - { series: 'redis_lock_election_leading{job="c"}', values: 0x72 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS{alertstate="firing"})
            eval_time: 30m
            exp_samples:
                - { labels: '{alertname="RedisLockTimeouts"}', value: 2 }
                - { labels: '{alertname="RedisLockAborts"}', value: 2 }
                - { labels: '{alertname="RedisLockQueueFull"}', value: 2 }
                - { labels: '{alertname="RedisLockSlow"}', value: 2 }
                - { labels: '{alertname="RedisLockQueue"}', value: 1 }
          - expr: count by (alertname) (ALERTS{severity="critical"})
            eval_time: 30m
            exp_samples:
                - { labels: '{alertname="RedisLockAborts"}', value: 2 }
          - expr: count by (alertname) (ALERTS)
            eval_time: 35m

    - name: One timeout and one full queue per minute among 100 calls raise nothing, and nor does an idle service
      interval: 1m
      input_series:
          - { series: 'exec_count{source="t",service="redis_lock",command="acquire"}', values: 0+100x20 2000x10 }
          - { series: 'exec_errors{source="t",service="redis_lock",command="acquire"}', values: 0+1x20 20x10 }
          - { series: 'redis_lock_acquire_timeout{source="t"}', values: 0+1x20 20x10 }
          - { series: 'redis_lock_acquire_queue_full{source="t"}', values: 0+1x20 20x10 }
          - { series: 'redis_lock_acquire_exec_count_total{job="c"}', values: 0+100x20 2000x10 }
          - { series: 'redis_lock_acquire_exec_errors_total{job="c"}', values: 0+1x20 20x10 }
          - { series: 'redis_lock_renew_exec_errors_total{job="c"}', values: 0x31 }
          - { series: 'redis_lock_acquire_timeout_total{job="c"}', values: 0+1x20 20x10 }
          - { series: 'redis_lock_acquire_queue_full_total{job="c"}', values: 0+1x20 20x10 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS)
            eval_time: 20m
          - expr: count by (alertname) (ALERTS)
            eval_time: 30m

    - name: Renewals fail
      interval: 30s
      input_series:
          - { series: 'exec_errors{source="t",service="redis_lock",command="renew"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_timeout{source="t"}', values: 0x72 }
          - { series: 'redis_lock_acquire_exec_errors_total{job="c"}', values: 0x72 }
          - { series: 'redis_lock_renew_exec_errors_total{job="c"}', values: 0+10x60 600x10 }
          - { series: 'redis_lock_acquire_timeout_total{job="c"}', values: 0x72 }
      promql_expr_test:
          - expr: count by (alertname) (ALERTS{alertstate="firing"})
            eval_time: 30m
            exp_samples:
                - { labels: '{alertname="RedisLockErrors"}', value: 2 }
          - expr: count by (alertname) (ALERTS)
            eval_time: 35m
