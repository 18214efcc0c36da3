{{/*
The values that are set but have no effect, as YAML that maps each to the reason. They are no error, which would block
`helm upgrade`. Helm merges in the defaults, so a value counts as set if it is neither empty nor its default.
*/}}
{{- define "holdfast.ignoredValues" -}}
{{- $reasons := dict -}}
{{- $foreign := "it belongs to s3proxy's chart; see docs/reference/predecessors.md#s3proxys-helm-values" -}}
{{- range concat
  (list "nameOverride" "cert.issuerRefKind" "cert.issuerRefName" "cert.commonName" "cert.dnsName")
  (list "serviceMonitor.namespace" "serviceMonitor.scrapeTimeout" "serviceMonitor.path" "serviceMonitor.scheme")
  (list "serviceMonitor.tlsConfig" "serviceMonitor.relabelings" "serviceMonitor.metricRelabelings")
  (list "prometheusRule.namespace" "grafanaDashboard.namespace" "grafanaDashboard.label" "grafanaDashboard.annotations") -}}
  {{- $_ := set $reasons . $foreign -}}
{{- end -}}
{{- if include "holdfast.isCluster" . -}}
  {{- $proxyOnly := "it needs `mode: pass-through`; a cluster is configured under `cluster` and `settings`" -}}
  {{- range list "replicaCount" "deploymentStrategy" "args" }}{{ $_ := set $reasons . $proxyOnly }}{{ end -}}
  {{- range $key, $variable := include "holdfast.variables" . | fromYaml -}}
    {{- if and (hasPrefix "S3PROXY_" $variable) (not (toJson $.Values.settings | contains $variable)) -}}
      {{- range list (print "config." $key) (print "valsSecret." $key) (print "valsSecret." $variable) -}}
        {{- $_ := set $reasons . $proxyOnly -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- else -}}
  {{- range list "replicas" "gateways" "join" "maintenance" "keysSecret" "issuerRef" "storage.size" "storage.className" -}}
    {{- $_ := set $reasons (print "cluster." .) "it needs `mode: cluster`" -}}
  {{- end -}}
  {{- if .Values.autoscaling.enabled }}{{ $_ := set $reasons "replicaCount" "autoscaling sets the number of pods" }}{{ end -}}
{{- end -}}
{{- if or .Values.cert.existingSecret (not .Values.cert.enabled) -}}
  {{- range list "cert.issuerRef" "cert.dnsNames" -}}
    {{- $_ := set $reasons . "it needs cert.enabled, without cert.existingSecret" -}}
  {{- end -}}
{{- end -}}

{{- $defaults := dict "replicaCount" "1" "deploymentStrategy" "RollingUpdate" "args" "[--level=0]" "cluster.replicas" "3" "cluster.storage.size" "20Gi" -}}
{{- $ignored := dict -}}
{{- range $path, $reason := $reasons -}}
  {{- $value := $.Values -}}
  {{- range splitList "." $path }}{{ $value = get ($value | default dict) . }}{{ end -}}
  {{- if and $value (ne (toString $value) (get $defaults $path)) }}{{ $_ := set $ignored $path $reason }}{{ end -}}
{{- end -}}
{{- toYaml $ignored -}}
{{- end }}
