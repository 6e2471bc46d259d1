{{- $metrics := .Values.metrics }}
{{- /* The alert rules need a job for each cluster, whose name starts with "milena". */}}
{{- $job := printf "milena/%s/%s" .Release.Namespace .Release.Name }}
{{- $labels := merge dict (default dict $metrics.labels) (include "milena.labels" . | fromYaml) }}
{{- if $metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector: {{- include "milena.nodeSelector" . | nindent 4 }}
  podMetricsEndpoints:
    - port: http
      relabelings:
        - {targetLabel: job, replacement: {{ $job }}}
    {{- $anonymous := .Values.web.anonymous }}
    {{- $isOpen := or (has "pages" $anonymous) (not (or $anonymous .Values.tls.secretName)) }}
    {{- if and .Values.web.enabled (or $isOpen $metrics.consoleSecretName) }}
    - port: web
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        serverName: {{ $.Release.Name }}-0.{{ $.Release.Name }}.{{ $.Release.Namespace }}.svc
      {{- end }}
      {{- with $metrics.consoleSecretName }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
      relabelings:
        # Every console reports the lag of the whole cluster.
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_name], regex: {{ .Release.Name }}-0}
        - {targetLabel: job, replacement: {{ $job }}/console}
    {{- end }}
{{- end }}
{{- if $metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  {{- /* The rules must match only this release's jobs, or two releases would both fire each alert. */}}
  {{- $rules := .Files.Get "files/alerts.yml" | replace "|kafka-(broker|controller)" "" }}
  {{- $rules = $rules | replace "kafka-(broker|controller)" "none" | replace "milena.*" (print $job "(/console)?") }}
  {{- fromYaml $rules | toYaml | nindent 2 }}
{{- end }}
