# Values in the form of s3proxy's chart, for .ci/check-chart.
nameOverride: ""
deploymentStrategy:
  type: RollingUpdate
  rollingUpdate: {maxUnavailable: 0}
args: ["--no-tls", "--level=-4"]
cert: {enable: false, issuerRefKind: ClusterIssuer, issuerRefName: internal, commonName: s3.example.com, dnsName: s3.example.com}
config: {host: s3.example.com, throttling: 5}
podLabels: {team: storage}
resources:
  requests: {memory: 128Mi}
  limits: {cpu: 500m, memory: 256Mi}
readinessProbe:
  httpGet: {path: /readyz, port: 4433}
serviceMonitor: {enabled: true, scrapeTimeout: 10s, path: /metrics, tlsConfig: {}, relabelings: [], metricRelabelings: []}
prometheusRule:
  enabled: true
  for: {serviceDown: 9m}
grafanaDashboard: {label: grafana_dashboard, annotations: {}}
