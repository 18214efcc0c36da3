# Turns on the optional resources of both modes, for .ci/check-chart.
config:
  host: s3.example.com
  throttling: 100
  otlpTracesEndpoint: https://collector.example.com:4318/v1/traces
valsSecret:
  encryptKey: ref+vault://secret/holdfast#/key
extraEnv:
  - {name: S3PROXY_PUTBODY_MAX, value: "536870912"}
cluster:
  join: true
  issuerRef: {name: holdfast-ca}
cert:
  enabled: true
  issuerRef: {name: internal, kind: ClusterIssuer}
ingress:
  enabled: true
  hosts: [{host: gateway.example.com}]
serviceMonitor:
  enabled: true
  labels: {release: kube-prometheus-stack}
prometheusRule:
  enabled: true
  labels: {release: kube-prometheus-stack}
  thresholds: {highErrorRate: 0.07, highLatencySeconds: 3, crashes: 1}
  for: {HoldfastNodeDown: 7m}
grafanaDashboard:
  enabled: true
  instanceSelector:
    matchLabels: {dashboards: grafana}
