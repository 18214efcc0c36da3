# A guide to an orchestrator under systemd: its production example.
server:
  listen_addr: ":9000"
  max_object_size: 5368709120
  backend_timeout: "2m"
  shutdown_delay: "5s"
database:
  driver: sqlite
  path: /var/lib/s3-orchestrator/data.db
buckets:
  - name: default
    credentials:
      - access_key_id: ${BUCKET_ACCESS_KEY}
        secret_access_key: ${BUCKET_SECRET_KEY}
backends:
  - name: ${BACKEND1_NAME}
    endpoint: ${BACKEND1_ENDPOINT}
    region: ${BACKEND1_REGION}
    bucket: ${BACKEND1_BUCKET}
    access_key_id: ${BACKEND1_ACCESS_KEY}
    secret_access_key: ${BACKEND1_SECRET_KEY}
    force_path_style: true
    quota_bytes: 10737418240
    api_request_limit: 50000
    egress_byte_limit: 10737418240
routing_strategy: "spread"
replication:
  factor: 2
  worker_interval: "5m"
  batch_size: 50
  unhealthy_threshold: "10m"
circuit_breaker:
  failure_threshold: 3
  open_timeout: "15s"
  cache_ttl: "60s"
backend_circuit_breaker:
  enabled: true
  failure_threshold: 5
  open_timeout: "5m"
rate_limit:
  enabled: true
  requests_per_sec: 100
  burst: 200
  trusted_proxies:
    - "10.0.0.0/8"
    - "172.16.0.0/12"
    - "192.168.0.0/16"
    - "127.0.0.1/32"
ui:
  enabled: true
  admin_key: ${UI_ADMIN_KEY}
  admin_secret: ${UI_ADMIN_SECRET}
  session_secret: ${UI_SESSION_SECRET}
  force_secure_cookies: true
usage_flush:
  interval: "30s"
  adaptive_enabled: true
  adaptive_threshold: 0.8
  fast_interval: "5s"
telemetry:
  metrics:
    enabled: true
    path: "/metrics"
