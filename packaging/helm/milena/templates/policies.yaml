{{- /* Writes stop without a sole broker, and no partition can fail over without a sole controller. */}}
{{- $sets := include "milena.sets" . | fromJsonArray }}
{{- $nodes := 0 }}{{ $sole := list }}
{{- range $set := $sets }}
  {{- $nodes = add $nodes $set.replicas }}
  {{- if or (eq (int $set.replicas) 1) (and $set.isController (eq (int $.Values.controllers.replicas) 1)) }}
    {{- $sole = append $sole (printf "%s-%d" $set.name (int $set.firstId)) }}
  {{- end }}
{{- end }}
{{- if $sole }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-sole
  labels: {{- include "milena.labels" . | nindent 4 }}
spec:
  minAvailable: {{ len $sole }}
  selector:
    matchExpressions:
      - {key: statefulset.kubernetes.io/pod-name, operator: In, values: {{ toJson $sole }}}
{{- end }}
{{- if gt $nodes (len $sole) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "milena.labels" . | nindent 4 }}
spec:
  {{- if $sole }}
  # A pod can have only one budget, and maxUnavailable would count the excluded pods as unavailable.
  minAvailable: {{ sub $nodes (len $sole) | add -1 }}
  {{- else }}
  maxUnavailable: 1
  {{- end }}
  selector: {{- include "milena.nodeSelector" . | nindent 4 }}
      {{- with $sole }}
      - {key: statefulset.kubernetes.io/pod-name, operator: NotIn, values: {{ toJson . }}}
      {{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "milena.labels" . | nindent 4 }}
spec:
  podSelector: {{- include "milena.nodeSelector" . | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {{- include "milena.nodeSelector" . | nindent 12 }}
        - podSelector:
            matchLabels: {app: {{ .Release.Name }}-job}
    - ports:
        - port: 9092
        {{- if .Values.web.enabled }}
        - port: 8081
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- /* Probes need no rule, because a NetworkPolicy never blocks a pod's own node. */}}
    {{- with .Values.networkPolicy.monitoring }}
    - ports:
        - port: 9404
        {{- if $.Values.web.enabled }}
        - port: 8081
        {{- end }}
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- if .Values.external.type }}
    # Kubernetes may rewrite the addresses of external clients, so no peer would match them.
    - ports:
        - port: 9094
    {{- end }}
{{- end }}
{{- if .Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "milena.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.serviceAccount.annotations | nindent 4 }}
{{- end }}
