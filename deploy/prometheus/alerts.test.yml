# Run with `promtool test rules alerts.test.yml`.
# Most cases query ALERTS, so they also check that no other alert fires. One sample per minute.
rule_files: [alerts.yml, legacy-names.yml]
evaluation_interval: 1m

tests:
  - name: a status problem clears, then one stays and is reported by two nodes
    interval: 1m
    input_series:
      - {series: 'holdfast_status_problems{job="holdfast",instance="a"}', values: 1x8 0 2x14 0x5}
      - {series: 'holdfast_status_problems{job="holdfast",instance="b"}', values: 0x14 2x9 0x5}
    alert_rule_test:
      - {alertname: HoldfastStatusProblems, eval_time: 8m, exp_alerts: []}
      - {alertname: HoldfastStatusProblems, eval_time: 19m, exp_alerts: []}
      - alertname: HoldfastStatusProblems
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, severity: warning}
            exp_annotations:
              summary: The cluster has problems; run `holdfast admin status`
              runbook: docs/reference/alerts.md#holdfaststatusproblems
      - {alertname: HoldfastStatusProblems, eval_time: 25m, exp_alerts: []}

  - name: error rate of 4%, then 10%
    interval: 1m
    input_series:
      - &up {series: 'up{job="holdfast",instance="a"}', values: 1x90}
      - &quorum {series: 'holdfast_raft_quorum{job="holdfast",instance="a"}', values: 1x90}
      - {series: 's3o_requests_total{job="holdfast",instance="a",status_code="200"}', values: 0+96x20 2010+90x20}
      - {series: 's3o_requests_total{job="holdfast",instance="a",status_code="503"}', values: 0+4x20 90+10x20}
    promql_expr_test:
      - {expr: &firing 'sum without (job, alertstate, severity) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 28m, exp_samples: []}
      - {expr: *firing, eval_time: 40m, exp_samples: [{labels: '{alertname="HoldfastHighErrorRate"}', value: 1}]}

  - name: requests take under 1 s, then up to 5 s, then up to 10 s
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_request_duration_seconds_bucket{job="holdfast",instance="a",method="GET",le="1"}', values: 0+60x20 1200x40}
      - {series: 's3o_request_duration_seconds_bucket{job="holdfast",instance="a",method="GET",le="5"}', values: 0+60x40 2400x20}
      - {series: 's3o_request_duration_seconds_bucket{job="holdfast",instance="a",method="GET",le="10"}', values: 0+60x60}
      - {series: 's3o_request_duration_seconds_bucket{job="holdfast",instance="a",method="GET",le="+Inf"}', values: 0+60x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 40m, exp_samples: [{labels: '{alertname="HoldfastHighLatency"}', value: 1}]}
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastHighLatency"}', value: 1}
          - {labels: '{alertname="HoldfastVeryHighLatency",method="GET"}', value: 1}

  - name: a backend takes up to 10 s, then up to 30 s
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_backend_duration_seconds_bucket{job="holdfast",instance="a",backend="x",le="10"}', values: 0+60x20 1200x20}
      - {series: 's3o_backend_duration_seconds_bucket{job="holdfast",instance="a",backend="x",le="30"}', values: 0+60x40}
      - {series: 's3o_backend_duration_seconds_bucket{job="holdfast",instance="a",backend="x",le="+Inf"}', values: 0+60x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HoldfastHighBackendLatency",backend="x"}', value: 1}

  - name: authentication failures and denials add up
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_auth_errors_total{job="holdfast",instance="a",reason="x"}', values: 0+360x40}
      - {series: 's3o_access_denied_total{job="holdfast",instance="a"}', values: _x20 0+360x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: [{labels: '{alertname="HoldfastHighAuthFailureRate"}', value: 1}]}

  - name: denials without any authentication failure
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_access_denied_total{job="holdfast",instance="a"}', values: 0+660x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="HoldfastHighAuthFailureRate"}', value: 1}]}

  - name: a node goes down
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 'up{job="holdfast",instance="b"}', values: 1x4 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 6m, exp_samples: []}
      - {expr: *firing, eval_time: 7m, exp_samples: [{labels: '{alertname="HoldfastNodeDown",instance="b"}', value: 1}]}
    alert_rule_test:
      - alertname: HoldfastNodeDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: b, severity: critical}
            exp_annotations: {summary: Prometheus cannot scrape b, runbook: "docs/reference/alerts.md#holdfastnodedown"}

  - name: service discovery loses every node
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast",instance="a"}', values: 1 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 3m, exp_samples: [{labels: '{alertname="HoldfastNodeDown"}', value: 1}]}

  - name: first panic, with and without an earlier 0
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_service_crashes_total{job="holdfast",instance="a"}', values: 0x9 1x20}
      - {series: 's3o_service_crashes_total{job="holdfast",instance="b"}', values: _x10 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HoldfastPanic",instance="a"}', value: 1}
          - {labels: '{alertname="HoldfastPanic",instance="b"}', value: 1}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: no leader at startup, during a short election, and for good
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast",instance="a"}', values: 1x30}
      - {series: 'holdfast_raft_quorum{job="holdfast",instance="a"}', values: _x5 1x4 0 1x8 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: [{labels: '{alertname="HoldfastNoLeader"}', value: 1}]}
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 22m, exp_samples: [{labels: '{alertname="HoldfastNoLeader"}', value: 1}]}

  - name: available voters are 3 of 3, 2 of 3 (learners do not count), 4 of 5, 3 of 5
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 'holdfast_raft_voters{job="holdfast",instance="a"}', values: 3x19 5x19}
      - {series: 'holdfast_raft_voter{job="holdfast",instance="a"}', values: 1x39}
      - {series: 'holdfast_raft_voter{job="holdfast",instance="b"}', values: 1x39}
      - {series: 'holdfast_raft_quorum{job="holdfast",instance="b"}', values: 1x39}
      - {series: 'holdfast_raft_voter{job="holdfast",instance="c"}', values: 1x39}
      - {series: 'holdfast_raft_quorum{job="holdfast",instance="c"}', values: 1x9 0x29}
      - {series: 'holdfast_raft_voter{job="holdfast",instance="d"}', values: 0x19 1x19}
      - {series: 'holdfast_raft_quorum{job="holdfast",instance="d"}', values: 1x39}
      - {series: 'holdfast_raft_voter{job="holdfast",instance="e"}', values: 0x19 1x19}
      - {series: 'holdfast_raft_quorum{job="holdfast",instance="e"}', values: 1x29 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 19m, exp_samples: [{labels: '{alertname="HoldfastQuorumAtRisk"}', value: 1}]}
      - {expr: *firing, eval_time: 29m, exp_samples: []}
      - {expr: *firing, eval_time: 39m, exp_samples: [{labels: '{alertname="HoldfastQuorumAtRisk"}', value: 1}]}

  - name: a single voter is not at risk
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 'holdfast_raft_voters{job="holdfast",instance="a"}', values: 1x10}
      - {series: 'holdfast_raft_voter{job="holdfast",instance="a"}', values: 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}

  - name: certificates expire in 14 days and 20 minutes
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_peer_certificate_expiry_timestamp_seconds{job="holdfast",instance="a",certificate="own"}', values: 1210800x40}
      - {series: 's3o_tls_certificate_expiry_timestamp_seconds{job="holdfast",instance="a"}', values: 1210800x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="HoldfastCertificateExpiring",instance="a",certificate="own"}', value: 1}
          - {labels: '{alertname="HoldfastCertificateExpiring",instance="a",certificate="s3"}', value: 1}

  - name: gauges cross their thresholds
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_data_dir_size_bytes{job="holdfast",instance="a"}', values: 100x20}
      - {series: 's3o_data_dir_free_bytes{job="holdfast",instance="a"}', values: 26x9 24x10}
      - {series: 's3o_data_dir_size_bytes{job="holdfast",instance="b"}', values: 100000000000x20}
      - {series: 's3o_data_dir_free_bytes{job="holdfast",instance="b"}', values: 1100000000x9 1000000000x10}
      - {series: 's3o_usage_budget_ratio{job="holdfast",instance="a",backend="x",budget="egress"}', values: 0.89x9 0.91x10}
      - {series: 's3o_blobs_lost{job="holdfast",instance="a"}', values: 0x9 1x10}
      - {series: 's3o_mass_suspicion{job="holdfast",instance="a"}', values: 0x9 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="HoldfastDiskNearlyFull",instance="a"}', value: 1}
          - {labels: '{alertname="HoldfastDiskNearlyFull",instance="b"}', value: 1}
          - {labels: '{alertname="HoldfastBudgetNearlySpent",backend="x",budget="egress"}', value: 1}
          - {labels: '{alertname="HoldfastBlobsLost"}', value: 1}
          - {labels: '{alertname="HoldfastRepairStopped"}', value: 1}

  - name: a repair backlog clears, then one stays across a leader change
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_replication_pending{job="holdfast",instance="a"}', values: 5x19 0x9 5x14 0x25}
      - {series: 's3o_blobs_suspect{job="holdfast",instance="a"}', values: 0x70}
      - {series: 's3o_replication_pending{job="holdfast",instance="b"}', values: 0x44 5x25}
    promql_expr_test:
      - {expr: *firing, eval_time: 35m, exp_samples: []}
      - {expr: *firing, eval_time: 65m, exp_samples: [{labels: '{alertname="HoldfastUnderReplicated"}', value: 1}]}

  - name: stuck garbage counts only on the leader
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 'holdfast_raft_leader{job="holdfast",instance="a"}', values: 1x70}
      - {series: 's3o_garbage_stuck{job="holdfast",instance="a",backend="x"}', values: 0x4 3x65}
      - {series: 'holdfast_raft_leader{job="holdfast",instance="b"}', values: 0x70}
      - {series: 's3o_garbage_stuck{job="holdfast",instance="b",backend="y"}', values: 3x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 64m, exp_samples: []}
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="HoldfastGarbageStuck",backend="x"}', value: 1}

  - name: history is shortened and becomes whole again
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 'holdfast_history_shortened_buckets{job="holdfast",instance="a"}', values: 0x4 2x4 0x4}
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="HoldfastHistoryShortened"}', value: 1}
      - {expr: *firing, eval_time: 11m, exp_samples: []}

  - name: events wait for a target, and some are dropped
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 'holdfast_events_lag_seconds{job="holdfast",instance="a"}', values: 0+60x9 0x10}
      - {series: 'holdfast_events_dropped_total{job="holdfast",instance="a"}', values: 0x9 7x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 8m, exp_samples: [{labels: '{alertname="HoldfastEventsLate"}', value: 1}]}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="HoldfastEventsDropped"}', value: 1}]}

  - name: backups lag by 300 s, then fail, then catch up
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 's3o_backup_lag_seconds{job="holdfast",instance="a"}', values: 300x9 360+60x9 0x5}
      - {series: 's3o_backup_lag_seconds{job="holdfast",instance="b"}', values: 0x25}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="HoldfastBackupLate"}', value: 1}]}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: replication lags, is blocked, has a failed version, and recovers
    interval: 1m
    input_series:
      - *up
      - *quorum
      - {series: 'holdfast_bucket_replication_lag_seconds{job="holdfast",instance="a",bucket="b"}', values: 301x5 0x15}
      - {series: 'holdfast_bucket_replication_blocked{job="holdfast",instance="a",bucket="b"}', values: 0x5 1x5 0x9}
      - {series: 'holdfast_bucket_replication_failed{job="holdfast",instance="a",bucket="b"}', values: 0x3 2x12 0x4}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="HoldfastBucketReplicationLate",bucket="b"}', value: 1}]}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="HoldfastBucketReplicationFailed",bucket="b"}', value: 1}]}
      - {expr: *firing, eval_time: 18m, exp_samples: []}

  - name: legacy names, with metrics.labels on node b only
    interval: 1m
    input_series:
      - {series: 's3o_requests_total{job="holdfast",instance="a",status_code="200"}', values: 7x1}
      - {series: 's3o_requests_total{job="holdfast",instance="b",status_code="200"}', values: 5x1}
      - {series: 's3o_client_requests_total{job="holdfast",instance="b",status_code="200",user="u"}', values: 5x1}
      - {series: 's3o_backend_duration_seconds_count{job="holdfast",instance="a",operation="put"}', values: 4x1}
      - {series: 's3o_errors_total{job="holdfast",instance="a",code="NoSuchKey"}', values: 2x1}
      - {series: 's3o_load_shed_total{job="holdfast",instance="a"}', values: 1x1}
      - {series: 's3o_rate_limit_rejections_total{job="holdfast",instance="a"}', values: 2x1}
      - {series: 'process_start_time_seconds{job="holdfast",instance="a"}', values: 9x1}
      - {series: 'process_start_time_seconds{job="holdfast",instance="b"}', values: 9x1}
    promql_expr_test:
      - expr: sum without (job) (s3_proxy_requests_total)
        eval_time: 1m
        exp_samples:
          - {labels: '{instance="a",code="200"}', value: 7}
          - {labels: '{instance="b",code="200",user="u"}', value: 5}
      - expr: sum by (method) (s3_proxy_backend_latency_seconds_count)
        eval_time: 1m
        exp_samples:
          - {labels: '{method="PUT"}', value: 4}
      - expr: sum by (status, path) (http_requests_total{service="s3proxy"})
        eval_time: 1m
        exp_samples:
          - {labels: '{status="200",path="/:bucket/:key"}', value: 12}
      - expr: sum by (type) (errors_total)
        eval_time: 1m
        exp_samples:
          - {labels: '{type="NoSuchKey"}', value: 2}
      - expr: sum by (instance) (s3proxy_throttled_total)
        eval_time: 1m
        exp_samples:
          - {labels: '{instance="a"}', value: 3}
          - {labels: '{instance="b"}', value: 0}
