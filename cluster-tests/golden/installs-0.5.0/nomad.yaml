node_name: node-0

server:
  listen_addr: ":9000"
  shutdown_delay: 5s

data_dir: /var/lib/holdfast/metadata

cluster:
  name: example
  peer_addr: ":9100"
  admin_addr: ":9200"
  peers:
    - {name: node-0, addr: "10.0.0.11:9100"}
    - {name: node-1, addr: "10.0.0.12:9100"}
    - {name: node-2, addr: "10.0.0.13:9100"}
  secret_file: /etc/holdfast/keys/cluster.secret
  tls:
    ca_file: /etc/holdfast/keys/ca.crt
    cert_file: /etc/holdfast/keys/node.crt
    key_file: /etc/holdfast/keys/node.key

backends:
  - name: shared
    type: fs
    path: /srv/holdfast
    shared: true

# How long deletes and overwrites can be undone. In an upgraded cluster, finalize the upgrade before you add this.
history:
  window: 24h

encryption:
  enabled: true
  master_key_file: /etc/holdfast/keys/master.key

users:
  - name: admin

    access_key_id: "an-access-key"
    secret_access_key: "a-secret-of-the-samples-0123456789"

    allowed_buckets: ["*"]
