{{- /* A StatefulSet without volume claims, because a node's certificate must have its name. */}}
{{- if and (include "holdfast.hasGateways" .) (not .Values.cluster.maintenance) }}
{{- $name := include "holdfast.name" . }}
{{- if gt (len $name) 44 }}{{ fail "with cluster.gateways, fullnameOverride must be at most 44 characters" }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-pods
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ .Values.cluster.gateways }}
  {{- end }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "holdfast.labels" . | nindent 6 }}
      holdfast/role: gateway
  template: {{- include "holdfast.pod" (set (omit .) "gateway" true) | nindent 4 }}
{{- end }}
