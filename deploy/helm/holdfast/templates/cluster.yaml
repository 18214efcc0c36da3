{{- if include "holdfast.isCluster" . }}
{{- $name := include "holdfast.name" . }}
{{- if and .Values.autoscaling.enabled (not (include "holdfast.hasGateways" .)) }}
  {{- fail "in cluster mode, autoscaling applies to gateways; set cluster.gateways" }}
{{- end }}
{{- /* The API server would reject a changed claim template only after Helm has updated the other resources. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $claim := (first .spec.volumeClaimTemplates).spec }}
  {{- $size := $claim.resources.requests.storage }}
  {{- $class := $claim.storageClassName | default "" }}
  {{- $wanted := $.Values.cluster.storage }}
  {{- if or (ne (include "holdfast.quantity" $size) (include "holdfast.quantity" $wanted.size)) (ne $class ($wanted.className | default "")) }}
    {{- $cause := printf "cluster.storage differs from the StatefulSet's (size %s, className %q), which Kubernetes cannot change" $size $class }}
    {{- fail (printf "%s; resize the volume claims, run `kubectl delete statefulset %s --namespace %s --cascade=orphan`, and upgrade again" $cause $name $.Release.Namespace) }}
  {{- end }}
{{- end }}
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
  selector: {{- include "holdfast.voters" . | nindent 4 }}
{{- end }}
