{{- /* Helm also stores a revision whose checks failed, so a rollback runs the checks of its target again. */ -}}
{{- $sets := include "milena.sets" . | fromJsonArray }}
{{- $check := dict "root" . "hook" "pre-install,pre-upgrade,pre-rollback" "retries" 0 }}

{{- define "milena.checkConfigCommand" -}}
{{ include "milena.script" (dict "root" . "file" "check-config.sh") }}
{{ include "milena.script" (dict "root" . "file" "start.sh") }}
- server
- --from-env
- --check
{{- end }}

{{- define "milena.checkConfigEnv" -}}
- {name: POD, value: {{ .set.name }}-{{ .set.firstId }}}
- {name: KAFKA_NODE_ID, value: {{ quote .set.firstId }}}
{{ include "milena.nodeEnv" . }}
{{- end }}

{{- if .Values.checks.config }}
{{- range $set := $sets }}
{{- $job := dict "name" (print $set.name "-check-config") "weight" 0 "set" $set "isNode" true }}
{{- $_ := set $job "command" (include "milena.checkConfigCommand" $) }}
{{- $_ := set $job "env" (include "milena.checkConfigEnv" (dict "root" $ "set" $set)) }}
{{- $_ := set $job "volumes" "- {name: data, emptyDir: {}}" }}
---
{{ include "milena.job" (merge $job $check) }}
{{- end }}
{{- end }}

{{- /* Without a certificate, the Job can only see whether the cluster uses TLS. */}}
{{- $feature := empty .Values.tls.secretName | ternary "tls" "auth" }}
{{- if not .Values.auth.enabled }}
{{- $job := dict "name" (print .Release.Name "-check-security") "weight" 1 "set" (first $sets) }}
{{- $script := include "milena.script" (dict "root" . "file" "check-security.sh") }}
{{- $_ := set $job "command" (print $script "\n- " $feature) }}
{{- /* allowRemoval confirms one upgrade, but not a later rollback to its revision. */}}
{{- if (get .Values $feature).allowRemoval }}
{{- $_ := set $job "hook" "pre-rollback" }}
{{- $_ := set $job "command" (print $job.command "\n- removable") }}
{{- end }}
---
{{ include "milena.job" (merge $job $check) }}
{{- end }}

{{- define "milena.checkClusterCommand" -}}
{{- $cluster := include "milena.scriptText" (dict "root" . "file" "check-cluster.sh") -}}
{{ include "milena.script" (dict "root" . "before" $cluster "file" "check-minimums.sh") }}
- --timeout={{ int .Values.checks.timeoutSeconds }}s
{{- range .Values.checks.ignore }}
- --ignore={{ . }}
{{- end }}
{{- end }}

{{- define "milena.checkClusterEnv" -}}
- {name: SERVICE, value: "{{ .Release.Name }}.$(NAMESPACE).svc"}
- {name: CLUSTER_ID, value: {{ quote .Values.clusterId }}}
- {name: CONTROLLER_IDS, value: {{ include "milena.controllerIds" . | quote }}}
- {name: BROKERS, value: {{ quote .Values.brokers.replicas }}}
{{ include "milena.minimumsEnv" . }}
- name: EXPLICIT_MINIMUMS
  value: {{ include "milena.explicitMinimums" . | fromJson | keys | sortAlpha | join " " | quote }}
{{- end }}

{{- if .Values.checks.cluster }}
{{- $job := dict "name" (print .Release.Name "-check-cluster") "weight" 2 "set" (first $sets) }}
{{- $_ := set $job "hook" "pre-install,pre-upgrade" }}
{{- $_ := set $job "command" (include "milena.checkClusterCommand" .) }}
{{- $_ := set $job "env" (include "milena.checkClusterEnv" .) }}
---
{{ include "milena.job" (merge $job $check) }}

{{- /* On old claims, the cluster's minimums show only once it runs. The provisioning sets them afterwards. */}}
{{- $job = merge (dict "name" (print .Release.Name "-check-minimums") "hook" "post-install" "retries" 3) $job }}
{{- $script := dict "root" . "before" (include "milena.waitForBrokers" 1) "file" "check-minimums.sh" }}
{{- $_ := set $job "command" (include "milena.script" $script) }}
{{- $_ := set $job "failurePolicy" (include "milena.retryIfUnreachable" .) }}
---
{{ include "milena.job" $job }}
{{- end }}
