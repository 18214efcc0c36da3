{{- $name := include "holdfast.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "holdfast.labels" . | nindent 4 }}
  ports:
    - {name: s3, port: {{ .Values.service.port }}, targetPort: s3}
    {{- with .Values.service.websitePort }}
    {{- if not (include "holdfast.isCluster" $) }}{{ fail "service.websitePort needs cluster mode" }}{{ end }}
    - {name: website, port: {{ . }}, targetPort: website}
    {{- end }}
---
# Peers and Prometheus must also reach pods that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  labels: {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "holdfast.labels" . | nindent 4 }}
  ports:
    - {name: metrics, port: 9090}
    {{- if include "holdfast.isCluster" . }}
    - {name: peers, port: 9100}
    - {name: admin, port: 9200}
    {{- end }}
