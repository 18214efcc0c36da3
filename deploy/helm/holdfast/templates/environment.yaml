{{- $name := include "holdfast.name" . }}
{{- $variables := include "holdfast.variables" . | fromYaml }}
{{- if not (or (include "holdfast.isCluster" .) .Values.config.host .Values.existingSecret .Values.valsSecret .Values.extraEnv) }}
{{- fail "config.host is required in pass-through mode" }}
{{- end }}
{{- $data := dict }}
{{- range $key, $value := .Values.config }}
{{- $variable := get $variables $key | required (printf "config.%s is unknown; use extraEnv or settings" $key) }}
{{- if $value }}{{ $_ := set $data $variable (toString $value | b64enc) }}{{ end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-env
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data: {{- toYaml $data | nindent 2 }}
{{- with .Values.valsSecret }}
---
apiVersion: digitalis.io/v1
kind: ValsSecret
metadata:
  name: {{ $name }}-vals
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  name: {{ $name }}-vals
  data:
    {{- range $key, $ref := . }}
    {{- if not (hasPrefix "ref+" (toString $ref)) }}{{ fail (printf "valsSecret.%s must be a string that starts with ref+" $key) }}{{ end }}
    {{ get $variables $key | default $key }}: {ref: {{ quote $ref }}}
    {{- end }}
{{- end }}
