# Example Prometheus configuration for the cluster in deploy/three-nodes. See docs/guides/monitoring.md#set-up-prometheus.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml
  # - legacy-names.yml  # the metric names of the IAM proxy and the encrypting proxy (s3proxy)

scrape_configs:
  # The rules select this job name. Leave honor_labels off: some metrics have a `job` label of their own.
  - job_name: holdfast
    static_configs:
      # Every node, not the load balancer. Use `metrics.address`, or the S3 port if that is not set.
      - targets: ["10.0.0.11:9300", "10.0.0.12:9300", "10.0.0.13:9300"]
