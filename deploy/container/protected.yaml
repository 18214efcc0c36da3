# holdfast.yaml with history, metadata backups and scrubbing also below feature level 11.
# Select it with HOLDFAST_COMPOSE_CONFIG=protected.yaml.
node_name: ${NODE_NAME}

# Metrics need no login, so they stay off the S3 port. compose.yaml does not publish this one.
metrics:
  address: ":9300"

cluster:
  peers:
    - {name: node-1, addr: "node-1:9100"}
    - {name: node-2, addr: "node-2:9100"}
    - {name: node-3, addr: "node-3:9100"}
  secret_file: /etc/holdfast/keys/cluster.secret
  tls:
    ca_file: /etc/holdfast/keys/ca.crt
    cert_file: /etc/holdfast/keys/${NODE_NAME}.crt
    key_file: /etc/holdfast/keys/${NODE_NAME}.key

backends:
  - name: shared
    type: fs
    path: /srv/holdfast
    shared: true

# How long deletes and overwrites can be undone.
history:
  window: 24h

# Metadata backups go to the backends. To restore one, you need the file from `holdfast admin backups recovery-kit`.
backup:
  enabled: true
  copies: 3
  restore_window: 24h

# What is left of the restore window when a backend is removed.
garbage:
  min_age: 1h

# Verify every replica once in 30 days. Providers that may bill downloads are only sampled.
integrity:
  enabled: true
  scrubber_period: 720h

encryption:
  enabled: true
  master_key_file: /etc/holdfast/keys/master.key

users:
  - name: admin
    access_key_id: ${HOLDFAST_ACCESS_KEY}
    secret_access_key: ${HOLDFAST_SECRET_KEY}
    allowed_buckets: ["*"]
