{{- if not (include "holdfast.isCluster" .) }}
{{- $name := include "holdfast.name" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ .Values.replicaCount }}
  {{- end }}
  {{- with .Values.deploymentStrategy }}
  {{- $strategy := kindIs "string" . | ternary (dict "type" .) . }}
  {{- /* Spell out the defaults: a change to Recreate must remove them, and Helm removes only fields that it has set. */}}
  {{- if ne ($strategy.type | default "") "Recreate" }}
    {{- $strategy = mergeOverwrite (dict "rollingUpdate" (dict "maxSurge" "25%" "maxUnavailable" "25%")) $strategy }}
  {{- end }}
  strategy: {{- toYaml $strategy | nindent 4 }}
  {{- end }}
  selector:
    matchLabels: {{- include "holdfast.labels" . | nindent 6 }}
  template: {{- include "holdfast.pod" . | nindent 4 }}
{{- end }}
