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
    metrics:
      address: :9090
    node_name: ${POD_NAME}
    server:
      shutdown_delay: 5s
