{{- $defaults := include "milena.explicitMinimums" . | fromJson }}

{{- define "milena.provisioningScript" -}}
{{ include "milena.waitForBrokers" (include "milena.replicationFactor" .root) }}
{{- range $name, $value := .defaults }}
milena config alter broker default --set {{ $name }}={{ int $value }}
{{- end }}
{{- range $index, $user := .root.Values.auth.users }}
milena user add {{ $user.name }} </etc/milena/users/{{ $index }}
{{- end }}
{{ .root.Values.provisioning }}
{{- end }}

{{- define "milena.passwords" -}}
- name: users
  projected:
    sources:
      {{- range $index, $user := .Values.auth.users }}
      - secret: {name: {{ quote $user.secretName }}, items: [{key: {{ quote $user.key }}, path: {{ quote $index }}}]}
      {{- end }}
{{- end }}

{{- if or .Values.provisioning .Values.auth.users $defaults }}
{{- $job := dict "root" . "name" (print .Release.Name "-provisioning") "hook" "post-install,post-upgrade" }}
{{- $job = merge $job (dict "weight" 3 "retries" 3 "set" (include "milena.sets" . | fromJsonArray | first)) }}
{{- $script := include "milena.provisioningScript" (dict "root" . "defaults" $defaults) }}
{{- $_ := set $job "command" (list "bash" "-euo" "pipefail" "-c" (include "milena.literal" $script) | toYaml) }}
{{- $_ := set $job "failurePolicy" (include "milena.retryIfUnreachable" .) }}
{{- if .Values.auth.users }}
{{- $_ := set $job "mounts" "- {name: users, mountPath: /etc/milena/users, readOnly: true}" }}
{{- $_ := set $job "volumes" (include "milena.passwords" .) }}
{{- end }}
{{ include "milena.job" $job }}
{{- end }}
