{{- define "holdfast.name" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name -}}
{{- if gt (len $name) 52 }}{{ fail "fullnameOverride must be at most 52 characters" }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "holdfast.labels" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Non-empty in cluster mode. */}}
{{- define "holdfast.isCluster" -}}
{{- if eq .Values.mode "cluster" }}true
{{- else if ne .Values.mode "pass-through" }}{{ fail "mode must be pass-through or cluster" }}
{{- end }}
{{- end }}

{{/* Non-empty if the cluster admits gateways, even if it has none now. */}}
{{- define "holdfast.hasGateways" -}}
{{- if and (include "holdfast.isCluster" .) (not (kindIs "invalid" .Values.cluster.gateways)) }}true{{ end }}
{{- end }}

{{/* The number of gateways that need a certificate. */}}
{{- define "holdfast.maxGateways" -}}
{{- if .Values.autoscaling.enabled }}{{ .Values.autoscaling.maxReplicas }}{{ else }}{{ int .Values.cluster.gateways }}{{ end }}
{{- end }}

{{/* Selects the pods with a volume. Gateways have their labels too, so that the Services include both. */}}
{{- define "holdfast.voters" -}}
matchLabels: {{- include "holdfast.labels" . | nindent 2 }}
{{- if include "holdfast.hasGateways" . }}
matchExpressions: [{key: holdfast/role, operator: NotIn, values: [gateway]}]
{{- end }}
{{- end }}

{{/* The Secret with the S3 port's certificate. Empty for plain HTTP. */}}
{{- define "holdfast.tlsSecret" -}}
{{- if .Values.cert.existingSecret }}{{ .Values.cert.existingSecret }}
{{- else if .Values.cert.enabled }}{{ include "holdfast.name" . }}-tls
{{- end }}
{{- end }}

{{/* The Prometheus job: one per release, because the rules treat a job as one cluster. */}}
{{- define "holdfast.job" -}}
{{ .Release.Namespace }}/{{ include "holdfast.name" . }}
{{- end }}

{{/* The environment variable for each key of config. */}}
{{- define "holdfast.variables" -}}
host: S3PROXY_HOST
throttling: S3PROXY_THROTTLING_REQUESTSMAX
accessKey: AWS_ACCESS_KEY_ID
secretKey: AWS_SECRET_ACCESS_KEY
encryptKey: S3PROXY_ENCRYPT_KEY
otlpEndpoint: OTEL_EXPORTER_OTLP_ENDPOINT
otlpTracesEndpoint: OTEL_EXPORTER_OTLP_TRACES_ENDPOINT
otlpHeaders: OTEL_EXPORTER_OTLP_HEADERS
{{- end }}

{{/* The configuration file. In pass-through mode it is merged over the flags and the environment. */}}
{{- define "holdfast.config" -}}
{{- $name := include "holdfast.name" . -}}
{{- $server := dict "shutdown_delay" "5s" -}}
{{- $config := dict "node_name" "${POD_NAME}" "server" $server "metrics" (dict "address" ":9090") -}}
{{- if include "holdfast.tlsSecret" . -}}
  {{- $_ := set $server "tls" (dict "cert_file" "/etc/holdfast/tls/tls.crt" "key_file" "/etc/holdfast/tls/tls.key") -}}
{{- end -}}
{{- if include "holdfast.isCluster" . -}}
  {{- if not .Values.settings.backends }}{{ fail "settings.backends is required in cluster mode" }}{{ end -}}
  {{- $keys := "/etc/holdfast/keys" -}}
  {{- $tls := dict "ca_file" (print $keys "/ca.crt") "cert_file" (print $keys "/${POD_NAME}.crt") "key_file" (print $keys "/${POD_NAME}.key") -}}
  {{- $cluster := dict "name" $name "secret_file" (print $keys "/cluster.secret") "tls" $tls -}}
  {{- $suffix := printf ".%s-pods.${POD_NAMESPACE}.svc:9100" $name -}}
  {{- $peers := list -}}
  {{- $addresses := list -}}
  {{- range until (int .Values.cluster.replicas) -}}
    {{- $pod := printf "%s-%d" $name . -}}
    {{- $peers = append $peers (dict "name" $pod "addr" (print $pod $suffix)) -}}
    {{- $addresses = append $addresses (print $pod $suffix) -}}
  {{- end -}}
  {{- if include "holdfast.hasGateways" . }}{{ $_ := set $cluster "gateway_prefix" (print $name "-gateway-") }}{{ end -}}
  {{- if .Values.service.websitePort }}{{ $_ := set $config "website" (dict "listen_addr" ":4480") }}{{ end -}}
  {{- if .gateway -}}
    {{- $_ := set $cluster "advertise_addr" (print "${POD_NAME}" $suffix) -}}
    {{- $_ := set $cluster "discovery" (dict "founder" (print $name "-0") "addresses_file" "/etc/holdfast/config/voters") -}}
  {{- else if .Values.cluster.join -}}
    {{- $_ := set $cluster "advertise_addr" (print "${POD_NAME}" $suffix) -}}
    {{- $_ := set $cluster "join" (dict "token_file" (print $keys "/join.token") "addresses" $addresses) -}}
  {{- else -}}
    {{- $_ := set $cluster "peers" $peers -}}
  {{- end -}}
  {{- $_ := set $config "cluster" $cluster -}}
  {{- $_ := set $config "data_dir" "/var/lib/holdfast/metadata" -}}
  {{- $_ := set $server "listen_addr" ":4433" -}}
  {{- /* Not merged, because a leftover master_key_file would take precedence over Vault. */ -}}
  {{- if not .Values.settings.encryption -}}
    {{- $_ := set $config "encryption" (dict "enabled" true "master_key_file" (print $keys "/master.key")) -}}
  {{- end -}}
{{- end -}}
{{- $config = mergeOverwrite $config .Values.settings -}}
{{- /* A gateway empties its directory at each start, so it must never get a voter's. */ -}}
{{- if .gateway }}{{ $_ := set $config "data_dir" "/var/lib/holdfast/gateway" }}{{ end -}}
{{- toYaml $config -}}
{{- end }}

{{/* A Kubernetes quantity, such as 250m or 1.5Gi, as a number. */}}
{{- define "holdfast.quantity" -}}
{{- $factors := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 -}}
{{- $suffix := regexFind "[A-Za-z]*$" (toString .) -}}
{{- mulf (trimSuffix $suffix (toString .)) (get $factors $suffix | default 1) -}}
{{- end }}

{{/* The container's resources. Helm merges in the default requests, which must not exceed the user's limits. */}}
{{- define "holdfast.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- range $name, $limit := $resources.limits -}}
  {{- $request := get ($resources.requests | default dict) $name -}}
  {{- if and $limit (gt (include "holdfast.quantity" $request | float64) (include "holdfast.quantity" $limit | float64)) -}}
    {{- $_ := set $resources.requests $name $limit -}}
  {{- end -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end }}

{{/* A probe. Helm merges in the default httpGet, but a probe may have only one handler. */}}
{{- define "holdfast.probe" -}}
{{- if or .tcpSocket .exec .grpc }}{{ omit . "httpGet" | toYaml }}{{ else }}{{ toYaml . }}{{ end -}}
{{- end }}
