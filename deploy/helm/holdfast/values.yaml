# See docs/guides/containers.md#run-on-kubernetes. A new key also needs an entry in values.schema.json.

# pass-through: a Deployment of stateless encrypting proxies. cluster: a StatefulSet of Raft nodes.
mode: pass-through

# Prefix of all resource names. Defaults to the release name. A cluster's node names derive from it.
fullnameOverride: ""

image:
  # Set this to the repository that you pushed the image to.
  repository: holdfast
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Keys of the configuration file (docs/reference/configuration.md), merged over those that the chart sets. For a new cluster,
# start from deploy/helm/cluster.yaml. History, backups and scrubbing are on unless you turn them off.
# `encryption` is not merged: give it `enabled: true`, and `vault` or `master_key_file: /etc/holdfast/keys/master.key`.
settings: {}

# Name of a Secret whose keys become environment variables, for `${VAR}` in settings or instead of the keys in config.
existingSecret: ""
extraEnv: []

config:
  # Pass-through: the provider's host, and the maximum number of requests in flight.
  host: ""
  throttling: 0
  # Stored in a Secret as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and S3PROXY_ENCRYPT_KEY.
  accessKey: ""
  secretKey: ""
  encryptKey: ""
  # Trace export over OTLP/HTTP.
  otlpEndpoint: ""
  otlpTracesEndpoint: ""
  otlpHeaders: ""

# References that vals-operator resolves, by key of config or by variable name:
#   encryptKey: ref+vault://secret/holdfast#/key
valsSecret: {}

# Pass-through only.
replicaCount: 1
# A type, or a whole strategy object.
deploymentStrategy: RollingUpdate
# Flags of `holdfast serve`.
args: ["--level=0"]

# Scales the proxies, or the gateways of a cluster.
autoscaling:
  enabled: false
  minReplicas: 2
  maxReplicas: 10
  targetCPUUtilizationPercentage: 80
  targetMemoryUtilizationPercentage: null

# Cluster only.
cluster:
  replicas: 3
  # Additional pods without a vote or a volume, named NAME-gateway-N. Scale to 0 before you unset this again.
  gateways: null
  # Set this once the cluster has formed. A pod with an empty volume then joins with the token in keysSecret.
  join: false
  # Start the pods without Holdfast, to run `holdfast restore`, `recover` or `rebuild` in them.
  maintenance: false
  # Name of the Secret with cluster.secret, master.key, ca.crt, and POD.crt and POD.key for each pod.
  # Defaults to NAME-keys.
  keysSecret: ""
  # A cert-manager issuer for the CA in ca.crt. If set, it issues POD.crt and POD.key.
  issuerRef: {}
  # The metadata volume of each node: 10Gi, plus 1Gi per million object versions. See docs/guides/cluster.md#size-the-machines.
  storage:
    size: 20Gi
    className: ""

# TLS for the S3 port. Without enabled or existingSecret, the port serves plain HTTP.
cert:
  # Request a certificate from cert-manager. dnsNames defaults to the names of the Service.
  enabled: false
  issuerRef: {}
  dnsNames: []
  # Or use this Secret of type kubernetes.io/tls.
  existingSecret: ""

service:
  type: ClusterIP
  port: 4433
  # Cluster only: also serve static websites, on this port. Their domain is settings.website.domain.
  websitePort: null
  annotations: {}

ingress:
  enabled: false
  className: ""
  annotations: {}
  # - host: s3.example.com
  hosts: []
  tls: []

# A request that exceeds its limit is lowered to it.
resources:
  requests: {cpu: 250m, memory: 512Mi}

# The metrics port never uses TLS. A tcpSocket, exec or grpc handler replaces httpGet.
livenessProbe:
  httpGet: {path: /healthz, port: metrics}
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: metrics}
  periodSeconds: 2
  timeoutSeconds: 2

# Covers server.shutdown_delay, server.drain_timeout and 30 s for a clean shutdown.
terminationGracePeriodSeconds: 60

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  # Makes the key files readable for Holdfast, which rejects them if they are world-readable.
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

serviceAccountName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# If empty, the nodes of a cluster must run on different machines.
affinity: {}
extraVolumes: []
extraVolumeMounts: []

serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s

prometheusRule:
  enabled: false
  labels: {}
  # highErrorRate, highLatencySeconds, crashes. The defaults are in deploy/prometheus/alerts.yml.
  thresholds: {}
  # The `for` duration by alert name, such as `HoldfastNodeDown: 5m`.
  for: {}

grafanaDashboard:
  enabled: false
  labels: {}
  folder: holdfast
  # Defaults to every Grafana instance in the namespace.
  instanceSelector: {}
