# Rendered from deploy/helm/pass-through.yaml. To update: UPDATE_REFERENCE=1 .ci/check-chart HOLDFAST_BINARY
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
---
# Source: holdfast/templates/pass-through.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
spec:
  strategy:
    rollingUpdate:
      maxSurge: 25%
      maxUnavailable: 25%
    type: RollingUpdate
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
        checksum/config: "390d5621ac49526111331e75373134a351f32ae3e4a437bc4296aa1d9304c13e"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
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
            - --users=/etc/holdfast/config/holdfast.yaml
            - --no-tls
            - "--region=eu-west-1"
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
      # Mode 288 is 0440.
      volumes:
        - name: config
          secret: {secretName: holdfast-config, defaultMode: 288}
        - name: holdfast-tmp
          emptyDir: {}
---
# Source: holdfast/templates/autoscaler.yaml
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: "holdfast"
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: holdfast}
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 80}
