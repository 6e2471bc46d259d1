{{- /*
A sole controller cannot tell a lost volume from a new cluster, and has no other voter to ask. This ConfigMap records
that the cluster has run, and start.sh then refuses to format the controller's volume.

As a hook, it appears only once the cluster responds, restarts no pod, and survives uninstalling, as the claims do.
`.Release.IsInstall` would be wrong under Argo CD, and when an upgrade repairs a failed installation.
*/}}
{{- if eq (int .Values.controllers.replicas) 1 }}
{{- $job := dict "root" . "name" (print .Release.Name "-wait") "hook" "post-install,post-upgrade" }}
{{- $job = merge $job (dict "weight" 0 "retries" 3 "set" (include "milena.sets" . | fromJsonArray | first)) }}
{{- $_ := set $job "command" (list "bash" "-c" (include "milena.waitForBrokers" 1) | toYaml) }}
{{ include "milena.job" $job }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-started
  labels: {{- include "milena.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation
data:
  clusterId: {{ quote .Values.clusterId }}
{{- end }}
