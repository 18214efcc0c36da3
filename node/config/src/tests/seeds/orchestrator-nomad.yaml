# A guide to an orchestrator under Nomad: its template, as Vault renders it.
server:
  listen_addr: "0.0.0.0:9000"
  max_object_size: 5368709120
  backend_timeout: "5m"
  shutdown_delay: "5s"
routing_strategy: "spread"
buckets:
  - name: "default"
    credentials:
      - access_key_id: "rendered-access-key"
        secret_access_key: "rendered-secret-key"
database:
  driver: postgres
  host: "postgres.service.consul"
  port: 5432
  database: "s3_orchestrator"
  user: "rendered-db-username"
  password: "rendered-db-password"
  ssl_mode: "require"
  max_conns: 50
  min_conns: 10
  max_conn_lifetime: "5m"
backends:
  - name: "oci"
    endpoint: "https://oci.example.com"
    region: "rendered-oci-s3-region"
    bucket: "rendered-oci-s3-bucket"
    access_key_id: "rendered-oci-s3-access-key"
    secret_access_key: "rendered-oci-s3-secret-key"
    force_path_style: true
    quota_bytes: 10737418240
    api_request_limit: 50000
    egress_byte_limit: 10737418240
  - name: "r2"
    endpoint: "https://r2.example.com"
    region: "auto"
    bucket: "rendered-r2-s3-bucket"
    access_key_id: "rendered-r2-s3-access-key"
    secret_access_key: "rendered-r2-s3-secret-key"
    force_path_style: true
    quota_bytes: 10737418240
    api_request_limit: 1000000
replication:
  factor: 2
  worker_interval: "5m"
  batch_size: 50
  unhealthy_threshold: "10m"
encryption:
  enabled: true
  vault:
    address: "https://vault.service.consul:8200"
    token: "${VAULT_TOKEN}"
    key_name: "s3-orchestrator"
    mount_path: "transit"
    ca_cert: "/secrets/vault-ca.pem"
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
  admin_key: "rendered-ui-admin-key"
  admin_secret: "rendered-ui-admin-secret"
  session_secret: "rendered-ui-session-secret"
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
  tracing:
    enabled: true
    endpoint: "tempo.service.consul:4317"
    insecure: true
    sample_rate: 0.1
