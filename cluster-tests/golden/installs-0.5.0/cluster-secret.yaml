---
# Source: holdfast/templates/config.yaml
# A Secret, because the settings can contain credentials.
apiVersion: v1
kind: Secret
metadata:
  name: holdfast-config
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
stringData:
  holdfast.yaml: |
    backends:
    - access_key_id: ${PROVIDER_ACCESS_KEY}
      bucket: holdfast
      endpoint: https://s3.example.com
      name: provider
      secret_access_key: ${PROVIDER_SECRET_KEY}
    cluster:
      name: holdfast
      peers:
      - addr: holdfast-0.holdfast-pods.${POD_NAMESPACE}.svc:9100
        name: holdfast-0
      - addr: holdfast-1.holdfast-pods.${POD_NAMESPACE}.svc:9100
        name: holdfast-1
      - addr: holdfast-2.holdfast-pods.${POD_NAMESPACE}.svc:9100
        name: holdfast-2
      secret_file: /etc/holdfast/keys/cluster.secret
      tls:
        ca_file: /etc/holdfast/keys/ca.crt
        cert_file: /etc/holdfast/keys/${POD_NAME}.crt
        key_file: /etc/holdfast/keys/${POD_NAME}.key
    data_dir: /var/lib/holdfast/metadata
    encryption:
      enabled: true
      master_key_file: /etc/holdfast/keys/master.key
    history:
      window: 24h
    metrics:
      address: :9090
    node_name: ${POD_NAME}
    server:
      listen_addr: :4433
      shutdown_delay: 5s
    users:
    - access_key_id: ${HOLDFAST_ACCESS_KEY}
      allowed_buckets:
      - '*'
      name: admin
      secret_access_key: ${HOLDFAST_SECRET_KEY}
