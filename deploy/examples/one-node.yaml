# A single node that stores encrypted objects in one directory. Metadata and object data are durable
# before a write is acknowledged.
#
#   openssl rand -base64 32 | install -m 0640 -g holdfast /dev/stdin /etc/holdfast/keys/master.key
#   holdfast config check /etc/holdfast/config.yaml
#   holdfast serve --config /etc/holdfast/config.yaml
#
# Secrets come from the environment, for example from EnvironmentFile=/etc/default/holdfast.

server:
  listen_addr: ":9000"
  shutdown_delay: 5s

# Metrics need no login, so they stay off the S3 port. For a Prometheus elsewhere, use a private address.
metrics:
  address: "127.0.0.1:9300"

data_dir: /var/lib/holdfast/metadata

backends:
  - name: disk
    type: fs
    path: /var/lib/holdfast/objects

# How long deletes and overwrites can be undone. In an upgraded cluster, finalize the upgrade before you add this.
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
    access_key_id: ${HOLDFAST_ADMIN_ACCESS_KEY}
    secret_access_key: ${HOLDFAST_ADMIN_SECRET_KEY}
    allowed_buckets: ["*"]
