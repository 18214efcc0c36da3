{{- $name := include "holdfast.name" . }}
{{- $labels := include "holdfast.labels" . | fromYaml }}
{{- $job := include "holdfast.job" . }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge dict .Values.serviceMonitor.labels $labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
      app.kubernetes.io/component: pods
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $job }}}
{{- end }}
{{- with .Values.prometheusRule }}
{{- if .enabled }}
{{- $file := $.Files.Get "files/alerts.yml" | replace `job="holdfast"` (printf "job=%q" $job) | fromYaml }}
{{- $thresholdOf := dict "HoldfastHighErrorRate" "highErrorRate" "HoldfastHighLatency" "highLatencySeconds" "HoldfastPanic" "crashes" }}
{{- /* s3proxy's chart has its own keys under `for`. */}}
{{- $alertOf := dict "highErrorRate" "HoldfastHighErrorRate" "highLatency" "HoldfastHighLatency" "serviceDown" "HoldfastNodeDown" "highCrashRate" "HoldfastPanic" }}
{{- $durations := dict }}
{{- range $key, $duration := .for }}
  {{- $alert := get $alertOf $key | default $key }}
  {{- if not (toJson $file | contains (printf `"alert":%q` $alert)) }}
    {{- fail (printf "prometheusRule.for.%s is unknown; use the name of an alert in docs/reference/alerts.md" $key) }}
  {{- end }}
  {{- $durations = merge $durations (dict $alert $duration) }}
{{- end }}
{{- range $group := $file.groups }}
  {{- $rules := list }}
  {{- range $rule := $group.rules }}
    {{- $key := get $thresholdOf $rule.alert }}
    {{- if hasKey $.Values.prometheusRule.thresholds $key }}
      {{- $limit := get $.Values.prometheusRule.thresholds $key }}
      {{- $_ := set $rule "expr" (regexReplaceAll "> [0-9.]+" $rule.expr (print "> " $limit)) }}
      {{- $summary := $rule.annotations.summary }}
      {{- $summary = regexReplaceAll "[0-9.]+%" $summary (printf "%g%%" (mulf $limit 100)) }}
      {{- $_ := set $rule.annotations "summary" (regexReplaceAll "[0-9.]+ s$" $summary (print $limit " s")) }}
    {{- end }}
    {{- with get $durations $rule.alert }}{{ $_ := set $rule "for" . }}{{ end }}
    {{- /* Pass-through pods have no leader, so this alert would always fire. */}}
    {{- if or (include "holdfast.isCluster" $) (ne $rule.alert "HoldfastNoLeader") }}{{ $rules = append $rules $rule }}{{ end }}
  {{- end }}
  {{- $_ := set $group "rules" $rules }}
{{- end }}
{{- $legacy := $.Files.Get "files/legacy-names.yml" | replace `job="holdfast"` (printf "job=%q" $job) | fromYaml }}
{{- $_ := set $file "groups" (concat $file.groups $legacy.groups) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- merge dict .labels $labels | toYaml | nindent 4 }}
spec: {{- toYaml $file | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.grafanaDashboard }}
{{- if .enabled }}
---
apiVersion: grafana.integreatly.org/v1beta1
kind: GrafanaDashboard
metadata:
  name: {{ $name }}
  labels: {{- merge dict .labels $labels | toYaml | nindent 4 }}
spec:
  folder: {{ quote .folder }}
  instanceSelector: {{- toYaml .instanceSelector | nindent 4 }}
  json: | {{- $.Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
{{- end }}
