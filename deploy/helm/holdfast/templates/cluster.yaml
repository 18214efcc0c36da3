{{- if include "holdfast.isCluster" . }}
{{- $name := include "holdfast.name" . }}
{{- if .Values.autoscaling.enabled }}{{ fail "autoscaling applies to pass-through mode only; set cluster.replicas" }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-pods
  replicas: {{ .Values.cluster.replicas }}
  # No node is ready without a quorum, so an ordered start would never get past the first pod.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "holdfast.labels" . | nindent 6 }}
  template: {{- include "holdfast.pod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.cluster.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.cluster.storage.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "holdfast.labels" . | nindent 6 }}
{{- end }}
