apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "milena.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector: {{- include "milena.nodeSelector" . | nindent 4 }}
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
