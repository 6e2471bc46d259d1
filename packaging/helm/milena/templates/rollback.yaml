{{- /*
Helm runs the hooks of the revision that it returns to, so every revision needs these Jobs, whatever its values.
The provisioning does not run again, because it could restore removed users and ACLs.
*/}}
{{- $set := include "milena.sets" . | fromJsonArray | first }}
{{- /* This ignores checks.cluster, which is disabled for one repair, but stays in that revision. */}}
{{- $check := dict "root" . "name" (print .Release.Name "-check-rollback") "hook" "pre-rollback" "weight" 2 }}
{{- $command := print (include "milena.script" (dict "root" . "file" "check-cluster.sh")) "\n- --rollback" }}
{{- $check = merge $check (dict "retries" 0 "set" $set "command" $command "env" (include "milena.checkClusterEnv" .)) }}
{{ include "milena.job" $check }}
---
{{- $script := include "milena.scriptText" (dict "root" . "file" "rollback.sh") }}
{{- $script = print (include "milena.waitForBrokers" 1) "\n" $script }}
{{- $job := dict "root" . "name" (print .Release.Name "-rollback") "hook" "post-rollback" "weight" 0 "retries" 3 }}
{{- $job = merge $job (dict "set" $set "env" (include "milena.minimumsEnv" .) "showsLog" true) }}
{{ include "milena.job" (set $job "command" (list "bash" "-ec" $script | toYaml)) }}
