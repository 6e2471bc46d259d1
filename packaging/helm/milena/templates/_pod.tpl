{{/*
What the pods of nodes and Jobs have in common. The templates take a dictionary of `root` and `set`, in which `isNode`
adds what `milena server` needs.
*/}}

{{/* Also takes the `app` label. */}}
{{- define "milena.podMetadata" -}}
labels:
  app: {{ quote .app }}
  {{- include "milena.labels" .root | nindent 2 }}
  {{- with .set.labels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- if or .set.annotations .root.Values.tls.secretName }}
annotations:
  {{- with .set.annotations }}{{ toYaml . | nindent 2 }}{{ end }}
  {{- if .root.Values.tls.secretName }}
  {{- /* The pod mounts this as a file, because a ConfigMap would not exist yet when the checks run. */}}
  milena/client.properties: |
    security.protocol=SSL
    ssl.ca.location=/etc/milena/tls/ca.crt
    ssl.certificate.location=/etc/milena/tls/tls.crt
    ssl.key.location=/etc/milena/tls/tls.key
  {{- end }}
{{- end }}
{{- end -}}

{{- define "milena.podSpec" -}}
# Otherwise a service named kafka-ui would add variables such as KAFKA_UI_PORT, which look like configs.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{- toYaml .set.podSecurityContext | nindent 2 }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.set $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "milena.container" -}}
{{- $image := .root.Values.image -}}
{{- $tag := default .root.Chart.AppVersion $image.tag -}}
name: milena
image: "{{ $image.repository }}:{{ $tag }}{{ with $image.digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ $image.pullPolicy }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* The text of a script from `files`. */}}
{{- define "milena.scriptText" -}}
{{- .root.Files.Get (print "files/" .file) | trimPrefix "# shellcheck shell=bash\n" | trim -}}
{{- end -}}

{{/* That script as a command whose arguments follow. The Bash in `before` runs first. */}}
{{- define "milena.script" -}}
- bash
- -c
- |
  {{- with .before }}{{ nindent 2 . }}{{ end }}
  {{- include "milena.scriptText" . | nindent 2 }}
- {{ .file }}
{{- end -}}

{{- define "milena.volumeMounts" -}}
{{- if .isNode }}
- {name: data, mountPath: /var/lib/milena}
{{- if include "milena.secretConfig" . | fromJson }}
- {name: secrets, mountPath: /etc/milena/secrets, readOnly: true}
{{- end }}
{{- end }}
{{- if .root.Values.tls.secretName }}
- {name: tls, mountPath: /etc/milena/tls, readOnly: true}
- {name: client, mountPath: /etc/milena/client, readOnly: true}
{{- end }}
{{- with .set.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* All but `data`. */}}
{{- define "milena.volumes" -}}
{{- $secrets := include "milena.secretConfig" . | fromJson }}
{{- if and .isNode $secrets }}
- name: secrets
  projected:
    sources:
      {{- range $name, $secret := $secrets }}
      - secret: {name: {{ quote $secret.secretName }}, items: [{key: {{ quote $secret.key }}, path: {{ $name }}}]}
      {{- end }}
{{- end }}
{{- with .root.Values.tls.secretName }}
- name: tls
  secret: {secretName: {{ quote . }}}
- name: client
  downwardAPI:
    items:
      - {path: client.properties, fieldRef: {fieldPath: "metadata.annotations['milena/client.properties']"}}
{{- end }}
{{- with .set.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/*
A Job that Helm runs as a hook. Also takes its `name`, `hook`, `weight` and `retries`, and as YAML its `command` and
optionally `env`, `mounts`, `volumes` and `failurePolicy`. A failed Job stays until the next attempt, so that its log
can be read. With `showsLog`, Helm also prints the log of a successful Job.
*/}}
{{- define "milena.job" -}}
{{- $job := set (omit . "set") "set" (include "milena.jobValues" . | fromJson) -}}
{{- include "milena.jobObject" $job -}}
{{- end -}}

{{/* A Job's failure policy. With exit code 3, no broker was reachable, as in a restart. Other errors would recur. */}}
{{- define "milena.retryIfUnreachable" -}}
- {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
- {action: FailJob, onExitCodes: {operator: NotIn, values: [3]}}
{{- end -}}

{{/* The values of the set, without those that would break a Job. */}}
{{- define "milena.jobValues" -}}
{{- $mounts := list }}{{ $names := list }}{{ $volumes := list -}}
{{- range .set.extraVolumeMounts -}}
  {{- /* A Job has its own /tmp, and only the configuration check has a data volume. */ -}}
  {{- if and (ne (clean .mountPath) "/tmp") (or $.isNode (ne .name "data")) -}}
    {{- $mounts = append $mounts . }}{{ $names = append $names .name -}}
  {{- end -}}
{{- end -}}
{{- range .set.extraVolumes }}{{ if has .name $names }}{{ $volumes = append $volumes . }}{{ end }}{{ end -}}
{{- /* Labels and annotations can inject a sidecar, which would keep the Job from completing. */ -}}
{{- $values := omit .set "labels" "annotations" "extraVolumes" "extraVolumeMounts" -}}
{{- $extras := dict "extraVolumes" $volumes "extraVolumeMounts" $mounts -}}
{{- merge $values $extras (default dict .root.Values.jobs) | toJson -}}
{{- end -}}

{{- define "milena.jobObject" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .name }}
  labels: {{- include "milena.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed{{ if .showsLog }},hook-succeeded{{ end }}
spec:
  backoffLimit: {{ .retries }}
  {{- with .failurePolicy }}
  podFailurePolicy:
    rules: {{- nindent 6 . }}
  {{- end }}
  activeDeadlineSeconds: {{ add 1800 .root.Values.checks.timeoutSeconds }}
  template:
    metadata:
      {{- include "milena.podMetadata" (merge (dict "app" (print .root.Release.Name "-job")) .) | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "milena.podSpec" . | nindent 6 }}
      {{- with .root.Values.serviceAccount.name }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with (.set.affinity).nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - {{ include "milena.container" . | indent 10 | trim }}
          command: {{- .command | nindent 12 }}
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- include "milena.clientEnv" .root | nindent 12 }}
            {{- with .env }}{{ nindent 12 . }}{{ end }}
            {{- with .set.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- /* The node's limits also size its buffers, so the configuration check needs the same ones. */}}
          {{- $requests := dict "requests" (dict "cpu" "50m" "memory" "64Mi") }}
          resources: {{- merge $requests (pick (default dict .set.resources) "limits") | toYaml | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- include "milena.volumeMounts" . | trim | nindent 12 }}
            {{- with .mounts }}{{ nindent 12 . }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- include "milena.volumes" . | trim | nindent 8 }}
        {{- with .volumes }}{{ nindent 8 . }}{{ end }}
{{- end -}}
