# Rendered from deploy/helm/cluster.yaml. To update: UPDATE_REFERENCE=1 .ci/check-chart HOLDFAST_BINARY
---
# Source: holdfast/templates/cluster.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: "holdfast"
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
    backup:
      copies: 3
      enabled: true
      restore_window: 24h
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
    garbage:
      min_age: 1h
    history:
      window: 24h
    integrity:
      enabled: true
      scrubber_mode: sample
      scrubber_period: 720h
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
---
# Source: holdfast/templates/environment.yaml
apiVersion: v1
kind: Secret
metadata:
  name: holdfast-env
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
data:
  {}
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
  ports:
    - {name: s3, port: 4433, targetPort: s3}
---
# Source: holdfast/templates/services.yaml
# Peers and Prometheus must also reach pods that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-pods
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
  ports:
    - {name: metrics, port: 9090}
    - {name: peers, port: 9100}
    - {name: admin, port: 9200}
---
# Source: holdfast/templates/cluster.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
spec:
  serviceName: holdfast-pods
  replicas: 3
  # No node is ready without a quorum, so an ordered start would never get past the first pod.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: "holdfast"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/name: holdfast
      annotations:
        checksum/config: "4e8cac1187a0ee9c99afa9a4387b49c9149215d5cdb0d81b6057456ac99b8d66"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: holdfast
                  app.kubernetes.io/instance: "holdfast"
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: holdfast
          image: "holdfast:0.8.0"
          imagePullPolicy: IfNotPresent
          args:
            - serve
            - --config=/etc/holdfast/config/holdfast.yaml
          envFrom:
            - secretRef: {name: holdfast-env}
            - secretRef: {name: "holdfast-credentials"}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: s3, containerPort: 4433}
            - {name: metrics, containerPort: 9090}
            - {name: peers, containerPort: 9100}
            - {name: admin, containerPort: 9200}
          livenessProbe:
            failureThreshold: 6
            httpGet:
              path: /healthz
              port: metrics
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: config, mountPath: /etc/holdfast/config, readOnly: true}
            - {name: holdfast-tmp, mountPath: /tmp}
            - {name: keys, mountPath: /etc/holdfast/keys, readOnly: true}
            - {name: data, mountPath: /var/lib/holdfast}
      # Mode 288 is 0440.
      volumes:
        - name: config
          secret: {secretName: holdfast-config, defaultMode: 288}
        - name: holdfast-tmp
          emptyDir: {}
        - name: keys
          projected:
            defaultMode: 288
            sources:
              - secret: {name: "holdfast-keys"}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
