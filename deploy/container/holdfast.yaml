# The default configuration of all three nodes in compose.yaml. History, metadata backups and scrubbing are on from
# feature level 11, as in every new cluster.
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
# history:
#   window: 24h

encryption:
  enabled: true
  master_key_file: /etc/holdfast/keys/master.key

users:
  - name: admin
    access_key_id: ${HOLDFAST_ACCESS_KEY}
    secret_access_key: ${HOLDFAST_SECRET_KEY}
    allowed_buckets: ["*"]
