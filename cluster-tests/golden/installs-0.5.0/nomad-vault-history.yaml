node_name: node-0
data_dir: /var/lib/holdfast/metadata

server:
  listen_addr: ":9000"
  shutdown_delay: 5s

cluster:
  peer_addr: ":9100"
  admin_addr: ":9200"
  discovery:
    founder: node-0
    addresses_file: /etc/holdfast/peers
  secret_file: /etc/holdfast/keys/cluster.secret
  tls:
    ca_file: /etc/holdfast/keys/ca.crt
    cert_file: /etc/holdfast/keys/node.crt
    key_file: /etc/holdfast/keys/node.key

backends:
  - name: provider
    endpoint: "https://s3.example.com"
    region: "us-east-1"
    bucket: "objects"
    access_key_id: "an-access-key"
    secret_access_key: "a-secret-of-the-samples-0123456789"
    force_path_style: true

encryption:
  enabled: true
  vault:
    address: https://vault.service.consul:8200
    key_name: holdfast
    token_file: /etc/holdfast/keys/vault_token

backup:
  enabled: true

history:
  window: "24h"

buckets:
  - name: default
    credentials:
      - access_key_id: "an-access-key"
        secret_access_key: "a-secret-of-the-samples-0123456789"
