mode: cluster
existingSecret: holdfast-credentials
settings:
  backends:
    - name: provider
      endpoint: https://s3.example.com
      bucket: holdfast
      access_key_id: ${PROVIDER_ACCESS_KEY}
      secret_access_key: ${PROVIDER_SECRET_KEY}
  history:
    window: 24h
  users:
    - name: admin
      access_key_id: ${HOLDFAST_ACCESS_KEY}
      secret_access_key: ${HOLDFAST_SECRET_KEY}
      allowed_buckets: ["*"]
