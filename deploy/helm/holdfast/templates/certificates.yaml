{{- $name := include "holdfast.name" . }}
{{- if and .Values.cert.enable (not (include "holdfast.tlsSecret" .)) }}
{{- fail "cert.enable is not supported; set cert.enabled, cert.issuerRef.kind and cert.issuerRef.name" }}
{{- end }}
{{- if and .Values.cert.enabled (not .Values.cert.existingSecret) }}
{{- if not .Values.cert.issuerRef }}{{ fail "cert.issuerRef is required with cert.enabled" }}{{ end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-tls
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-tls
  issuerRef: {{- toYaml .Values.cert.issuerRef | nindent 4 }}
  {{- $service := printf "%s.%s" $name .Release.Namespace }}
  {{- $default := list $name $service (print $service ".svc") (print $service ".svc.cluster.local") }}
  dnsNames: {{- .Values.cert.dnsNames | default $default | toYaml | nindent 4 }}
{{- end }}
{{- if and (include "holdfast.isCluster" .) .Values.cluster.issuerRef }}
{{- $pods := list }}
{{- range until (int .Values.cluster.replicas) }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end }}
{{- range include "holdfast.maxGateways" . | int | until }}{{ $pods = append $pods (printf "%s-gateway-%d" $name .) }}{{ end }}
{{- range $pod := $pods }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $pod }}-peer
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  secretName: {{ $pod }}-peer
  issuerRef: {{- toYaml $.Values.cluster.issuerRef | nindent 4 }}
  commonName: {{ $pod }}
  uris: ["holdfast://peer/{{ $pod }}"]
  dnsNames: [peer.holdfast.internal]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
  duration: 8760h
{{- end }}
{{- end }}
