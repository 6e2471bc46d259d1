{{/*
The layout of the cluster.

All brokers are in one StatefulSet, even if only the first ones are controllers. Kubernetes rolls StatefulSets
independently, so with two of them, a changed config would restart two replicas of a partition at once.
*/}}

{{/* The StatefulSets, as a JSON array. Each has its values, and its name, first node ID and roles. */}}
{{- define "milena.sets" -}}
{{- $dedicated := .Values.controllers.dedicated -}}
{{- $brokers := dict "name" .Release.Name "firstId" 0 "isBroker" true "isController" (not $dedicated) -}}
{{- $sets := list (merge $brokers .Values.brokers) -}}
{{- if $dedicated -}}
  {{- $controllers := dict "name" (print .Release.Name "-controller") "firstId" 1000 "isController" true -}}
  {{- /* Unlike `merge`, this replaces whole keys, also with empty values. */ -}}
  {{- range $values := list .Values.brokers .Values.controllers -}}
    {{- range $key, $value := $values }}{{ $_ := set $controllers $key $value }}{{ end -}}
  {{- end -}}
  {{- $sets = append $sets $controllers -}}
{{- end -}}
{{- toJson $sets -}}
{{- end -}}

{{/* The controllers' node IDs, separated by spaces. */}}
{{- define "milena.controllerIds" -}}
{{- $first := int (include "milena.sets" . | fromJsonArray | last).firstId -}}
{{- untilStep $first (int (add $first .Values.controllers.replicas)) 1 | join " " -}}
{{- end -}}

{{/* The replication factor of internal topics, and the default for all others. */}}
{{- define "milena.replicationFactor" -}}
{{- min 3 .Values.brokers.replicas -}}
{{- end -}}

{{/* The name of port 9094. While an upgrade adds `auth`, the Services must not reach the pods that still lack it. */}}
{{- define "milena.externalPort" -}}
{{- .Values.auth.enabled | ternary "external-sasl" "external" -}}
{{- end -}}

{{- define "milena.labels" -}}
app.kubernetes.io/name: milena
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects all nodes. It uses `app`, because older pods have no other label. */}}
{{- define "milena.nodeSelector" -}}
matchExpressions:
  - key: app
    operator: In
    values:
      {{- range include "milena.sets" . | fromJsonArray }}
      - {{ .name | quote }}
      {{- end }}
{{- end -}}

{{/* Keeps Kubernetes from expanding $(NAME) in a variable or an argument. */}}
{{- define "milena.literal" -}}
{{- replace "$" "$$" . -}}
{{- end -}}

{{/* A value as text. Helm reads all numbers as floats, and would print 20971520 as 2.097152e+07. */}}
{{- define "milena.text" -}}
{{- if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ toString . }}{{ end -}}
{{- end -}}

{{/*
Bash that waits until a controller is active and this many brokers have joined. The controller applies topic rules only
after it has placed the replicas, so their rejection proves that too.
*/}}
{{- define "milena.waitForBrokers" -}}
until probe=$(milena topic create milena-provisioning --replication-factor {{ . }} --dry-run --if-not-exists 2>&1) ||
    [[ $probe == *milena.topic.@(limits|name.pattern)* ]]; do
    echo "$probe" >&2
    sleep 5
done
{{- end -}}
