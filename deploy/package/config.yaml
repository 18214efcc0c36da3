# `holdfast init` and `holdfast join` replace this file, as long as it is unchanged. To run a single node instead, set
# the variables in /etc/default/holdfast and run `systemctl start holdfast`.
#
# Check a change with `holdfast config check /etc/holdfast/config.yaml`, and apply it with `systemctl reload holdfast`.

data_dir: /var/lib/holdfast/metadata

server:
  listen_addr: ":9000"
  # tls:
  #   cert_file: /etc/holdfast/tls.crt
  #   key_file: /etc/holdfast/tls.key

# Metrics need no login, so they stay off the S3 port. For a Prometheus elsewhere, use a private address.
metrics:
  address: "127.0.0.1:9300"

backends:
  - name: disk
    path: /var/lib/holdfast/objects
  # - name: provider
  #   endpoint: ${BACKEND1_ENDPOINT}
  #   region: ${BACKEND1_REGION}
  #   bucket: ${BACKEND1_BUCKET}
  #   access_key_id: ${BACKEND1_ACCESS_KEY}
  #   secret_access_key: ${BACKEND1_SECRET_KEY}
  #   quota_bytes: 10GiB
  #   api_request_limit: 50000

# replication:
#   factor: 2

# The key file holds 32 random bytes, with mode 0600. Keep a copy elsewhere: without it no object can be read.
# encryption:
#   enabled: true
#   master_key_file: /etc/holdfast/keys/master.key

buckets:
  - name: default
    credentials:
      - access_key_id: ${BUCKET_ACCESS_KEY}
        secret_access_key: ${BUCKET_SECRET_KEY}

# Metadata backups go to the backends. A restore needs /var/lib/holdfast/cluster-secret. In case this machine is lost,
# keep the file from `holdfast admin backups recovery-kit` elsewhere.
backup:
  enabled: true
  # How far back deleted objects can be restored.
  restore_window: 24h
