# Alert rules for a cluster scraped as job `holdfast`. The runbook is docs/reference/alerts.md.
# Test with `promtool test rules alerts.test.yml`.
groups:
  - name: holdfast-status
    rules:
      # Every node reports the problems of the whole cluster.
      - alert: HoldfastStatusProblems
        expr: max by (job) (holdfast_status_problems{job="holdfast"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster has problems; run `holdfast admin status`
          runbook: docs/reference/alerts.md#holdfaststatusproblems

  - name: holdfast-requests
    rules:
      - alert: HoldfastHighErrorRate
        expr: |
          (sum by (job) (rate(s3o_requests_total{job="holdfast",status_code=~"5.."}[5m]))
            - (sum by (job) (rate(holdfast_tenant_rejections_total{job="holdfast"}[5m]))
               or 0 * sum by (job) (s3o_requests_total{job="holdfast"})))
            / sum by (job) (rate(s3o_requests_total{job="holdfast"}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: More than 5% of S3 requests fail with a 5xx status
          runbook: docs/reference/alerts.md#holdfasthigherrorrate

      - alert: HoldfastHighLatency
        expr: |
          histogram_quantile(0.95, sum by (job, le) (rate(s3o_request_duration_seconds_bucket{job="holdfast"}[5m]))) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 95th percentile of request duration is above 2 s
          runbook: docs/reference/alerts.md#holdfasthighlatency

      - alert: HoldfastVeryHighLatency
        expr: |
          histogram_quantile(0.95,
            sum by (job, method, le) (rate(s3o_request_duration_seconds_bucket{job="holdfast"}[5m]))) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The 95th percentile of {{ $labels.method }} duration is above 5 s
          runbook: docs/reference/alerts.md#holdfastveryhighlatency

      # `or` instead of `+`, because either counter may be missing. Their labels differ, so no series is dropped.
      - alert: HoldfastHighAuthFailureRate
        expr: |
          sum by (job) (
            rate(s3o_auth_errors_total{job="holdfast"}[5m]) or rate(s3o_access_denied_total{job="holdfast"}[5m])
          ) > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: More than 10 requests per second fail authentication or are denied
          runbook: docs/reference/alerts.md#holdfasthighauthfailurerate

  - name: holdfast-nodes
    rules:
      # `absent` covers service discovery that finds no node at all.
      - alert: HoldfastNodeDown
        expr: up{job="holdfast"} == 0 or absent(up{job="holdfast"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape {{ or $labels.instance "any node" }}
          runbook: docs/reference/alerts.md#holdfastnodedown

      # No `for`, so that a single panic fires. `increase` misses a series that starts above 0; the second term finds it.
      - alert: HoldfastPanic
        expr: |
          increase(s3o_service_crashes_total{job="holdfast"}[5m]) > 0
            or (s3o_service_crashes_total{job="holdfast"} > 0
              unless last_over_time(s3o_service_crashes_total{job="holdfast"}[1h] offset 5m))
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} panicked'
          runbook: docs/reference/alerts.md#holdfastpanic

      # Not based on holdfast_raft_leader: a leader may have lost its quorum, or only be unreachable for Prometheus.
      - alert: HoldfastNoLeader
        expr: max by (job) (up{job="holdfast"}) == 1 unless max by (job) (holdfast_raft_quorum{job="holdfast"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader with a quorum
          runbook: docs/reference/alerts.md#holdfastnoleader

      # The number of voters comes from nodes with a quorum, because the others may have an outdated membership.
      - alert: HoldfastQuorumAtRisk
        expr: |
          sum by (job) (holdfast_raft_voter{job="holdfast"} * holdfast_raft_quorum)
            < max by (job) (holdfast_raft_voters and holdfast_raft_quorum == 1)
            <= floor(max by (job) (holdfast_raft_voters and holdfast_raft_quorum == 1) / 2) + 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A voter is unavailable, and one more failure loses the quorum
          runbook: docs/reference/alerts.md#holdfastquorumatrisk

      - alert: HoldfastCertificateExpiring
        expr: |
          (
            s3o_peer_certificate_expiry_timestamp_seconds{job="holdfast"}
            or label_replace(s3o_tls_certificate_expiry_timestamp_seconds{job="holdfast"}, "certificate", "s3", "", "")
          ) - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.certificate }} certificate on {{ $labels.instance }} expires within 14 days
          runbook: docs/reference/alerts.md#holdfastcertificateexpiring

      # The threshold of `admin status`: 1 GiB, or a quarter of a small disk.
      - alert: HoldfastDiskNearlyFull
        expr: s3o_data_dir_free_bytes{job="holdfast"} < clamp_max(s3o_data_dir_size_bytes / 4, 2 ^ 30)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The metadata disk of {{ $labels.instance }} is nearly full
          runbook: docs/reference/alerts.md#holdfastdisknearlyfull

  - name: holdfast-storage
    rules:
      - alert: HoldfastHighBackendLatency
        expr: |
          histogram_quantile(0.95,
            sum by (job, backend, le) (rate(s3o_backend_duration_seconds_bucket{job="holdfast"}[5m]))) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The 95th percentile of response time of backend {{ $labels.backend }} is above 10 s
          runbook: docs/reference/alerts.md#holdfasthighbackendlatency

      # The three gauges overlap, so take the largest instead of their sum.
      - alert: HoldfastUnderReplicated
        expr: |
          max by (job) (
            {__name__=~"s3o_replication_pending|s3o_blobs_suspect|s3o_replication_held",job="holdfast"}
          ) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Blobs have been waiting for repair for 30 minutes
          runbook: docs/reference/alerts.md#holdfastunderreplicated

      - alert: HoldfastRepairStopped
        expr: max by (job) (s3o_mass_suspicion{job="holdfast"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The repair safety stop is active
          runbook: docs/reference/alerts.md#holdfastrepairstopped

      - alert: HoldfastBlobsLost
        expr: max by (job) (s3o_blobs_lost{job="holdfast"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Blobs have lost their last replica
          runbook: docs/reference/alerts.md#holdfastblobslost

      - alert: HoldfastBudgetNearlySpent
        expr: max by (job, backend, budget) (s3o_usage_budget_ratio{job="holdfast"}) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Backend {{ $labels.backend }} has used over 90% of its monthly {{ $labels.budget }} budget
          runbook: docs/reference/alerts.md#holdfastbudgetnearlyspent

      # Only the leader updates this gauge; a former leader keeps its last value.
      - alert: HoldfastGarbageStuck
        expr: |
          max by (job, backend) (
            s3o_garbage_stuck{job="holdfast"} and on (job, instance) holdfast_raft_leader == 1
          ) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Garbage cannot be deleted from backend {{ $labels.backend }}
          runbook: docs/reference/alerts.md#holdfastgarbagestuck

      - alert: HoldfastEventsLate
        expr: max by (job) (holdfast_events_lag_seconds{job="holdfast"}) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Bucket events have waited for a target for more than 5 minutes
          runbook: docs/reference/alerts.md#holdfasteventslate

      - alert: HoldfastEventsDropped
        expr: sum by (job) (increase(holdfast_events_dropped_total{job="holdfast"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Bucket events were dropped before their delivery
          runbook: docs/reference/alerts.md#holdfasteventsdropped

      - alert: HoldfastBucketReplicationLate
        expr: |
          max by (job, bucket) (holdfast_bucket_replication_lag_seconds{job="holdfast"}) > 300
          or max by (job, bucket) (holdfast_bucket_replication_blocked{job="holdfast"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Replication of bucket {{ $labels.bucket }} is blocked or more than 5 minutes behind
          runbook: docs/reference/alerts.md#holdfastbucketreplicationlate

      - alert: HoldfastBucketReplicationFailed
        expr: max by (job, bucket) (holdfast_bucket_replication_failed{job="holdfast"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Versions of bucket {{ $labels.bucket }} cannot be replicated
          runbook: docs/reference/alerts.md#holdfastbucketreplicationfailed

      - alert: HoldfastHistoryShortened
        expr: max by (job) (holdfast_history_shortened_buckets{job="holdfast"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: History was shortened because writes lacked space
          runbook: docs/reference/alerts.md#holdfasthistoryshortened

      # Not based on the age of the last backup, which grows while nothing changes. Followers report 0.
      - alert: HoldfastBackupLate
        expr: max by (job) (s3o_backup_lag_seconds{job="holdfast"}) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Metadata changes have not been backed up for more than 5 minutes
          runbook: docs/reference/alerts.md#holdfastbackuplate
