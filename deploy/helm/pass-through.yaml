# Values for an autoscaled encrypting proxy. deploy/kubernetes/pass-through.yaml is rendered from them.
# The Secret holds S3PROXY_HOST, S3PROXY_ENCRYPT_KEY, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
existingSecret: holdfast-credentials
args: ["--region=eu-west-1"]
autoscaling:
  enabled: true
