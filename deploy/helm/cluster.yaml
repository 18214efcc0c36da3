# Values for a three-node cluster on one S3 bucket. deploy/kubernetes/cluster.yaml is rendered from them.
mode: cluster
existingSecret: holdfast-credentials
settings:
  backends:
    - name: provider
      endpoint: https://s3.example.com
      bucket: holdfast
      access_key_id: ${PROVIDER_ACCESS_KEY}
      secret_access_key: ${PROVIDER_SECRET_KEY}
  # How long deletes and overwrites can be undone. In an upgraded cluster, finalize the upgrade before you add this.
  history:
    window: 24h
  # Metadata backups cost each provider up to 86,400 PUTs and as many GETs in a busy month, and are read back daily.
  backup:
    enabled: true
    copies: 3
    restore_window: 24h
  # What is left of the restore window when a backend is removed.
  garbage:
    min_age: 1h
  # Read one chunk of every replica once in 30 days. Without `sample`, that downloads all data.
  integrity:
    enabled: true
    scrubber_period: 720h
    scrubber_mode: sample
  users:
    - name: admin
      access_key_id: ${HOLDFAST_ACCESS_KEY}
      secret_access_key: ${HOLDFAST_SECRET_KEY}
      allowed_buckets: ["*"]
