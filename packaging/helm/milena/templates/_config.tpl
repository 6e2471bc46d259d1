{{/*
A node's configuration. The templates take a dictionary of `root` and `set`.

Configs are variables rather than a ConfigMap. A change therefore rolls the pods, a pod that restarts during a rollout
keeps the configuration of its revision, and the checks can run before anything else exists.
*/}}

{{/* The configs that follow from the chart's own values, as YAML. Kubernetes expands $(POD) and $(NAMESPACE). */}}
{{- define "milena.managedConfig" -}}
{{- $values := .root.Values -}}
{{- $host := printf "$(POD).%s.$(NAMESPACE).svc" .set.name -}}
{{- $tls := $values.tls.secretName -}}
{{- $clientProtocol := $values.auth.enabled | ternary "SASL_SSL" (empty $tls | ternary "PLAINTEXT" "SSL") -}}
{{- $roles := list }}{{ $listeners := list }}{{ $advertised := list -}}
{{- $protocols := empty $tls | ternary (list "PLAINTEXT:PLAINTEXT" "CONTROLLER:PLAINTEXT")
      (list (print "CLIENTS:" $clientProtocol) "INTERNAL:SSL" "CONTROLLER:SSL") -}}
{{- $clientListeners := list "clients" -}}
{{- if .set.isBroker -}}
  {{- $roles = list "broker" -}}
  {{- range empty $tls | ternary (list "PLAINTEXT://%s:9092") (list "CLIENTS://%s:9092" "INTERNAL://%s:9091") -}}
    {{- $listeners = append $listeners (printf . "") -}}
    {{- $advertised = append $advertised (printf . $host) -}}
  {{- end -}}
  {{- if $values.external.type -}}
    {{- $listeners = append $listeners "EXTERNAL://:9094" -}}
    {{- $protocols = append $protocols (print "EXTERNAL:" $clientProtocol) -}}
    {{- $clientListeners = append $clientListeners "external" -}}
  {{- end -}}
{{- end -}}
{{- /* This listener comes last, where start.sh removes it for a node that is not a voter. */ -}}
{{- if .set.isController -}}
  {{- $roles = append $roles "controller" -}}
  {{- $listeners = append $listeners "CONTROLLER://:9093" -}}
  {{- $advertised = append $advertised (printf "CONTROLLER://%s:9093" $host) -}}
{{- end -}}
{{- $voters := list -}}
{{- $controllers := (include "milena.sets" .root | fromJsonArray | last).name -}}
{{- range include "milena.controllerIds" .root | splitList " " -}}
  {{- $voters = append $voters (printf "%s@%s-%s.%s.$(NAMESPACE).svc:9093" . $controllers . $controllers) -}}
{{- end }}
process.roles: {{ join "," $roles }}
listeners: {{ join "," $listeners }}
advertised.listeners: {{ join "," $advertised }}
listener.security.protocol.map: {{ join "," $protocols }}
controller.listener.names: CONTROLLER
controller.quorum.voters: {{ join "," $voters }}
log.dirs: /var/lib/milena/data
milena.http.listener: ":9404"
{{- if .set.isBroker }}
inter.broker.listener.name: {{ empty $tls | ternary "PLAINTEXT" "INTERNAL" }}
{{- end }}

{{- if $tls }}
ssl.keystore.type: PEM
ssl.keystore.location: /etc/milena/tls/tls.crt
milena.ssl.key.location: /etc/milena/tls/tls.key
ssl.truststore.type: PEM
ssl.truststore.location: /etc/milena/tls/ca.crt
listener.name.controller.ssl.client.auth: required
{{- if .set.isBroker }}
listener.name.internal.ssl.client.auth: required
{{- end }}
{{- end }}

{{- if $values.auth.enabled }}
{{- $superUsers := list (print "User:" (default (print "CN=" .root.Release.Name) $values.auth.nodeSubject)) }}
{{- range $values.auth.users }}
  {{- if .superUser }}{{ $superUsers = append $superUsers (print "User:" .name) }}{{ end }}
{{- end }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: {{ include "milena.literal" (join ";" $superUsers) | quote }}
{{- if .set.isBroker }}
{{- range $clientListeners }}
listener.name.{{ . }}.scram-sha-512.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- end }}
{{- end }}
{{- end }}

{{- if and $values.web.enabled .set.isBroker }}
{{- $service := print .root.Release.Name "-web" }}
{{- $names := list $service }}
{{- range list "" ".svc" ".svc.cluster.local" }}{{ $names = append $names (print $service ".$(NAMESPACE)" .) }}{{ end }}
milena.web.listener: ":8081"
milena.web.hosts: {{ concat $names (default list $values.web.hosts) | join "," | quote }}
{{- with $values.web.proxies }}
milena.web.proxies: {{ join "," . | quote }}
{{- end }}
{{- with $values.web.anonymous }}
milena.web.anonymous: {{ join "," . }}
{{- end }}
{{- if $tls }}
listener.name.web.ssl.keystore.type: PEM
listener.name.web.ssl.keystore.location: /etc/milena/tls/tls.crt
listener.name.web.milena.ssl.key.location: /etc/milena/tls/tls.key
{{- end }}
{{- end }}
{{- end -}}

{{/* The configs that `config` may override, as YAML. */}}
{{- define "milena.defaultConfig" -}}
{{- $replicas := include "milena.replicationFactor" .root -}}
default.replication.factor: {{ $replicas }}
min.insync.replicas: {{ eq $replicas "3" | ternary 2 1 }}
{{- if ne $replicas "3" }}
offsets.topic.replication.factor: {{ $replicas }}
transaction.state.log.replication.factor: {{ $replicas }}
transaction.state.log.min.isr: 1
share.coordinator.state.topic.replication.factor: {{ $replicas }}
share.coordinator.state.topic.min.isr: 1
{{- end }}
{{- if and .root.Values.auth.enabled .set.isBroker }}
sasl.enabled.mechanisms: SCRAM-SHA-512
{{- end }}
{{- end -}}

{{/*
The minimums that `config` sets, as JSON. The controller copies both to the cluster's defaults, which then override the
nodes' own values. check-minimums.sh compares them with those, and other Jobs apply them afterwards.
*/}}
{{- define "milena.explicitMinimums" -}}
{{- pick (default dict .Values.config) "min.insync.replicas" "milena.min.insync.racks" | toJson -}}
{{- end -}}

{{/* The variable with both minimums, as NAME=VALUE, whether or not `config` sets them. */}}
{{- define "milena.minimumsEnv" -}}
{{- $defaults := include "milena.defaultConfig" (dict "root" . "set" dict) | fromYaml -}}
{{- $all := set (pick $defaults "min.insync.replicas") "milena.min.insync.racks" 1 -}}
{{- $all = mergeOverwrite $all (include "milena.explicitMinimums" . | fromJson) -}}
- {name: MINIMUMS, value: "{{ range $name, $value := $all }}{{ $name }}={{ int $value }} {{ end }}"}
{{- end -}}

{{/* The configs that are read from Secrets, as JSON. */}}
{{- define "milena.secretConfig" -}}
{{- $configs := deepCopy (default dict .root.Values.secretConfig) -}}
{{- if and .root.Values.web.sessionKey .set.isBroker -}}
  {{- $_ := set $configs "milena.web.session.key" .root.Values.web.sessionKey -}}
{{- end -}}
{{- toJson $configs -}}
{{- end -}}

{{/* The variable that sets a config. */}}
{{- define "milena.variable" -}}
KAFKA_{{ . | replace "_" "__" | replace "-" "___" | replace "." "_" | upper }}
{{- end -}}

{{/* A node's variables. POD, NAMESPACE and KAFKA_NODE_ID must precede them. */}}
{{- define "milena.nodeEnv" -}}
{{- $values := .root.Values -}}
{{- $configs := merge (include "milena.managedConfig" . | fromYaml) (include "milena.defaultConfig" . | fromYaml) -}}
{{- range $name, $value := $values.config -}}
  {{- $_ := set $configs $name (include "milena.literal" (include "milena.text" $value)) -}}
{{- end -}}
{{- $secrets := include "milena.secretConfig" . | fromJson -}}
{{- /* A dedicated controller would warn about the configs of listeners that only brokers have. */ -}}
{{- range $name := concat (keys $configs) (keys $secrets) -}}
  {{- if and (not $.set.isBroker) (regexMatch `^listener\.name\.(plaintext|clients|internal|external|web)\.` $name) -}}
    {{- $_ := unset $configs $name }}{{ $_ := unset $secrets $name -}}
  {{- end -}}
{{- end -}}
- {name: CLUSTER_ID, value: {{ quote $values.clusterId }}}
{{- range $name, $value := $configs }}
{{- if not (hasKey $secrets $name) }}
- name: {{ include "milena.variable" $name }}
  {{- /* The node reads a backslash in a variable as an escape. */}}
  value: {{ toString $value | replace "\\" "\\\\" | quote }}
{{- end }}
{{- end }}
{{- range $name, $_ := $secrets }}
- {name: {{ include "milena.variable" $name }}_FILE, value: /etc/milena/secrets/{{ $name }}}
{{- end }}
{{- if or $values.tls.allowRemoval $values.auth.allowRemoval }}
- name: ALLOW_REMOVAL
  value: "{{ if $values.tls.allowRemoval }}tls {{ end }}{{ if $values.auth.allowRemoval }}auth{{ end }}"
{{- end }}
{{- if and $values.rack.enabled .set.isBroker }}
- name: KAFKA_BROKER_RACK
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- end }}
{{- if and $values.external.type .set.isBroker }}
- name: EXTERNAL_ADDRESSES
  value: "{{ range $values.external.brokers }}{{ .host }}:{{ .port }} {{ end }}"
{{- end }}
{{- end -}}

{{/* Variables with which `milena` commands reach the brokers as a super user. NAMESPACE must precede them. */}}
{{- define "milena.clientEnv" -}}
{{- $servers := list -}}
{{- $port := empty .Values.tls.secretName | ternary 9092 9091 -}}
{{- range until (int (include "milena.replicationFactor" .)) -}}
  {{- $servers = append $servers (printf "%s-%d.%s.$(NAMESPACE).svc:%d" $.Release.Name . $.Release.Name $port) -}}
{{- end -}}
- name: MILENA_BOOTSTRAP_SERVER
  value: {{ join "," $servers | quote }}
{{- if .Values.tls.secretName }}
- {name: MILENA_COMMAND_CONFIG, value: /etc/milena/client/client.properties}
{{- end }}
{{- end -}}
