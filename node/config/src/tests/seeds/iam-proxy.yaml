# An IAM proxy: its configuration.
master_credentials:
  access_key: "YOUR_HETZNER_ACCESS_KEY"
  secret_key: "YOUR_HETZNER_SECRET_KEY"
  endpoint: "https://fsn1.your-objectstorage.com"
  region: "us-east-1"
server:
  listen_addr: ":8080"
  read_timeout: "300s"
  write_timeout: "300s"
  idle_timeout: "120s"
  max_header_bytes: 1048576
security:
  verify_content_integrity: false
  max_verify_body_size: 52428800
users:
  - access_key: "user1-key"
    secret_key: "user1-secret"
    allowed_buckets:
      - "bucket-alpha"
      - "bucket-beta"
  - access_key: "admin-key"
    secret_key: "admin-secret"
    allowed_buckets:
      - "*"
logging:
  level: "info"
  format: "json"
metrics:
  enabled: true
  address: ":9090"
  path: "/metrics"
