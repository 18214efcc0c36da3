# One node of a three-node cluster on 10.0.0.11 to 10.0.0.13. The three files differ only in `node_name`.
# See docs/guides/manual-setup.md#run-three-nodes.
#
# Secrets come from the environment (EnvironmentFile=/etc/default/holdfast) and must be the same on every node.

node_name: node-1

server:
  listen_addr: ":9000"
  # Keep serving this long after SIGTERM, while load balancers take the node out of rotation.
  shutdown_delay: 5s

# Metrics need no login, so they stay off the S3 port. Open this port only to Prometheus.
metrics:
  address: ":9300"

# Metadata. Use a local disk with fast fsync.
data_dir: /var/lib/holdfast/metadata

cluster:
  name: example
  peer_addr: ":9100"
  admin_addr: ":9200"
  peers:
    - {name: node-1, addr: "10.0.0.11:9100"}
    - {name: node-2, addr: "10.0.0.12:9100"}
    - {name: node-3, addr: "10.0.0.13:9100"}
  secret_file: /etc/holdfast/keys/cluster.secret
  tls:
    ca_file: /etc/holdfast/keys/ca.crt
    cert_file: /etc/holdfast/keys/node.crt
    key_file: /etc/holdfast/keys/node.key

# Object data. All three nodes must see the same directory at this path, for example over NFS.
backends:
  - name: shared
    type: fs
    path: /srv/holdfast
    shared: true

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
