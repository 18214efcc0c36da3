{{/* The pod template of both modes and, if the context has `gateway`, of the gateways. */}}
{{- define "holdfast.pod" -}}
{{- $name := include "holdfast.name" . -}}
{{- $cluster := include "holdfast.isCluster" . -}}
{{- $tls := include "holdfast.tlsSecret" . -}}
{{- $maintenance := and $cluster .Values.cluster.maintenance -}}
{{- $needsTmp := true -}}
{{- range .Values.extraVolumeMounts }}{{ if eq (clean .mountPath) "/tmp" }}{{ $needsTmp = false }}{{ end }}{{ end -}}
{{- /* Without --cert, the proxy reads its certificate from /etc/s3proxy/certs. */ -}}
{{- $certificateVolumes := list -}}
{{- range .Values.extraVolumeMounts -}}
  {{- if regexMatch "^/etc/s3proxy(/certs(/s3proxy[.](crt|key))?)?$" (clean .mountPath) -}}
    {{- $certificateVolumes = append $certificateVolumes .name -}}
  {{- end -}}
{{- end -}}
metadata:
  labels: {{- merge (include "holdfast.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
    {{- if .gateway }}
    holdfast/role: gateway
    {{- end }}
  annotations:
    checksum/config: {{ print (include "holdfast.config" .) (toJson .Values.config) (toJson .Values.valsSecret) | sha256sum | quote }}
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- range $key := list "serviceAccountName" "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
  {{- with get $.Values $key }}{{ dict $key . | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  {{- if and $cluster (not .gateway) (not .Values.affinity) }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector: {{- include "holdfast.voters" . | nindent 12 }}
  {{- end }}
  {{- /* As process 1, sleep ignores SIGTERM. */}}
  terminationGracePeriodSeconds: {{ if $maintenance }}1{{ else }}{{ .Values.terminationGracePeriodSeconds }}{{ end }}
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: holdfast
      image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      {{- if $maintenance }}
      command: [sleep, infinity]
      {{- else if .gateway }}
      {{- /* An emptyDir outlives its container, and the cluster rejects the metadata of a node that it has removed. */}}
      command: [sh, -c, "rm -rf /var/lib/holdfast/gateway && exec holdfast serve --config=/etc/holdfast/config/gateway.yaml"]
      {{- /* A node that was removed before the leader first reached it would wait forever. */}}
      startupProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 900}
      {{- else }}
      args:
        - serve
        {{- if $cluster }}
        - --config=/etc/holdfast/config/holdfast.yaml
        {{- else }}
        - --users=/etc/holdfast/config/holdfast.yaml
        {{- if not (or $tls $certificateVolumes (regexMatch "(^| )--?(no-tls|cert)" (join " " .Values.args))) }}
        - --no-tls
        {{- end }}
        {{- range .Values.args }}
        - {{ quote . }}
        {{- end }}
        {{- end }}
      {{- end }}
      envFrom:
        - secretRef: {name: {{ $name }}-env}
        {{- if .Values.valsSecret }}
        - secretRef: {name: {{ $name }}-vals}
        {{- end }}
        {{- with .Values.existingSecret }}
        - secretRef: {name: {{ quote . }}}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        {{- /* Holdfast warns about unused HOLDFAST_ variables at each start. That reaches users who never see NOTES.txt. */}}
        {{- range $path, $reason := include "holdfast.ignoredValues" . | fromYaml }}
        - {name: HOLDFAST_IGNORED_CHART_VALUE_{{ replace "." "_" $path }}, value: {{ quote $reason }}}
        {{- end }}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      ports:
        - {name: s3, containerPort: 4433}
        - {name: metrics, containerPort: 9090}
        {{- if $cluster }}
        - {name: peers, containerPort: 9100}
        - {name: admin, containerPort: 9200}
        {{- end }}
        {{- if .Values.service.websitePort }}
        - {name: website, containerPort: 4480}
        {{- end }}
      {{- if and .Values.livenessProbe (not $maintenance) }}
      livenessProbe: {{- include "holdfast.probe" .Values.livenessProbe | nindent 8 }}
      {{- end }}
      {{- with .Values.readinessProbe }}
      readinessProbe: {{- include "holdfast.probe" . | nindent 8 }}
      {{- end }}
      resources: {{- include "holdfast.resources" . | nindent 8 }}
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      volumeMounts:
        - {name: config, mountPath: /etc/holdfast/config, readOnly: true}
        {{- if $needsTmp }}
        - {name: holdfast-tmp, mountPath: /tmp}
        {{- end }}
        {{- if $tls }}
        - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
        {{- end }}
        {{- if $cluster }}
        - {name: keys, mountPath: /etc/holdfast/keys, readOnly: true}
        - {name: data, mountPath: /var/lib/holdfast}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  # Mode 288 is 0440.
  volumes:
    - name: config
      secret: {secretName: {{ $name }}-config, defaultMode: 288}
    {{- if $needsTmp }}
    - name: holdfast-tmp
      emptyDir: {}
    {{- end }}
    {{- if $tls }}
    - name: tls
      secret: {secretName: {{ quote $tls }}, defaultMode: 288}
    {{- end }}
    {{- if .gateway }}
    - name: data
      emptyDir: {}
    {{- end }}
    {{- if $cluster }}
    - name: keys
      projected:
        defaultMode: 288
        sources:
          - secret: {name: {{ .Values.cluster.keysSecret | default (print $name "-keys") | quote }}}
          {{- if .Values.cluster.issuerRef }}
          {{- $set := empty .gateway | ternary $name (print $name "-gateway") }}
          {{- range empty .gateway | ternary .Values.cluster.replicas (include "holdfast.maxGateways" .) | int | until }}
          - secret:
              name: {{ $set }}-{{ . }}-peer
              items:
                - {key: tls.crt, path: {{ $set }}-{{ . }}.crt}
                - {key: tls.key, path: {{ $set }}-{{ . }}.key}
          {{- end }}
          {{- end }}
    {{- end }}
    {{- range $volume := .Values.extraVolumes }}
    {{- $source := or $volume.secret $volume.projected }}
    {{- /* Holdfast refuses a private key with Kubernetes' default mode, 0644. */}}
    {{- if and $source (not $cluster) (has $volume.name $certificateVolumes) }}{{ $_ := merge $source (dict "defaultMode" 288) }}{{ end }}
    {{- list $volume | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
