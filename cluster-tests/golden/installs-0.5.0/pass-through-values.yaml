existingSecret: holdfast-credentials
args: ["--region=eu-west-1"]
autoscaling:
  enabled: true
