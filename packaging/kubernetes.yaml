# A three-node Milena cluster on Kubernetes 1.28 or newer, without Helm. See docs/guides/kubernetes.md.
# Set the image and CLUSTER_ID first. Authentication is disabled: any pod that can reach these nodes has full access.
# Generated from the chart with `UPDATE=1 cargo xtask test --only chart`.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: milena
  labels:
    app.kubernetes.io/name: milena
    app.kubernetes.io/instance: "milena"
spec:
  maxUnavailable: 1
  selector:
    matchExpressions:
      - key: app
        operator: In
        values:
          - "milena"
---
apiVersion: v1
kind: Service
metadata:
  name: milena
  labels:
    app.kubernetes.io/name: milena
    app.kubernetes.io/instance: "milena"
spec:
  clusterIP: None
  # A node becomes ready only after the other nodes can resolve its name.
  publishNotReadyAddresses: true
  selector: {app: "milena"}
  ports:
    - {name: kafka, port: 9092}
    - {name: http, port: 9404}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: milena
  labels:
    app.kubernetes.io/name: milena
    app.kubernetes.io/instance: "milena"
spec:
  replicas: 3
  serviceName: milena
  # Readiness requires a quorum, so the pods must start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: "milena"}
  template:
    metadata:
      labels:
        app: "milena"
        app.kubernetes.io/name: milena
        app.kubernetes.io/instance: "milena"
    spec:
      # Otherwise a service named kafka-ui would add variables such as KAFKA_UI_PORT, which look like configs.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 9092
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 9092
        runAsNonRoot: true
        runAsUser: 9092
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: "default"
      # The preStop hook may take five minutes, and the shutdown may then wait five more for the cluster.
      terminationGracePeriodSeconds: 600
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: "milena"}
      containers:
        - name: milena
          image: "milena:0.3.0"
          imagePullPolicy: IfNotPresent
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          command:
            - bash
            - -c
            - |
              # All pods of a StatefulSet get the same variables, so this derives the configs that differ between them.
              if [[ ,$KAFKA_CONTROLLER_QUORUM_VOTERS != *,$KAFKA_NODE_ID@* ]]; then
                  KAFKA_PROCESS_ROLES=broker
                  KAFKA_LISTENERS=${KAFKA_LISTENERS%,CONTROLLER:*}
                  KAFKA_ADVERTISED_LISTENERS=${KAFKA_ADVERTISED_LISTENERS%,CONTROLLER:*}
                  export KAFKA_PROCESS_ROLES
              elif [[ ${STARTED_CLUSTER_ID-none} == "$CLUSTER_ID" && ! -d $KAFKA_LOG_DIRS/__cluster_metadata-0 ]]; then
                  echo "error: cluster $CLUSTER_ID already exists, but its only controller's volume has no metadata," \
                      'and formatting it would lose all topics; restore it, or start over with a new clusterId:' \
                      'see docs/guides/kubernetes.md#replace-a-lost-volume' >&2
                  echo 'If this is a new cluster from `helm template`, add --no-hooks and delete the ConfigMap RELEASE-started.' >&2
                  exit 1
              fi
              if [[ -v EXTERNAL_ADDRESSES ]]; then
                  read -ra addresses <<<"$EXTERNAL_ADDRESSES"
                  KAFKA_ADVERTISED_LISTENERS+=,EXTERNAL://${addresses[KAFKA_NODE_ID]:?this broker has no external address}
              fi
              if [[ -v KAFKA_BROKER_RACK && -z $KAFKA_BROKER_RACK ]]; then
                  echo 'error: this pod has no topology.kubernetes.io/zone label; racks need Kubernetes 1.35 and nodes in zones' >&2
                  exit 1
              fi
              # New controllers would form a second quorum, whose metadata does not describe this volume.
              state=$KAFKA_LOG_DIRS/__cluster_metadata-0/quorum-state
              if [[ -s $state && $(<"$state") =~ voterId\":([0-9]+) && ,$KAFKA_CONTROLLER_QUORUM_VOTERS != *,${BASH_REMATCH[1]}@* ]]
              then
                  echo "error: this volume needs controller ${BASH_REMATCH[1]}; restore the previous values of controllers" >&2
                  exit 1
              fi
              # A volume outlives its release, so a marker on it keeps a reinstallation from exposing its records.
              removed=()
              for rule in 'auth enabled CLIENTS:SASL_SSL' 'tls secretName INTERNAL:SSL'; do
                  read -r feature value protocol <<<"$rule"
                  marker=${KAFKA_LOG_DIRS%/*}/requires-$feature
                  if [[ $KAFKA_LISTENER_SECURITY_PROTOCOL_MAP == *"$protocol"* ]]; then
                      [[ -e $marker ]] || : >"$marker" || exit 1
                  elif [[ $ALLOW_REMOVAL == *"$feature"* ]]; then
                      removed+=("$marker")
                  elif [[ -e $marker ]]; then
                      echo "error: the values lack $feature.$value, which this volume was used with;" \
                          "restore your values, or confirm the removal with $feature.allowRemoval=true" >&2
                      exit 1
                  fi
              done
              rm -f "${removed[@]}"
              exec milena "$@"
            - start.sh
          args: [server, --from-env]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: CLUSTER_ID, value: "9aerWvCqSjqqCtYrf1NJWA"}
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "PLAINTEXT://$(POD).milena.$(NAMESPACE).svc:9092,CONTROLLER://$(POD).milena.$(NAMESPACE).svc:9093"
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: "CONTROLLER"
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: "0@milena-0.milena.$(NAMESPACE).svc:9093,1@milena-1.milena.$(NAMESPACE).svc:9093,2@milena-2.milena.$(NAMESPACE).svc:9093"
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_INTER_BROKER_LISTENER_NAME
              value: "PLAINTEXT"
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
            - name: KAFKA_LISTENERS
              value: "PLAINTEXT://:9092,CONTROLLER://:9093"
            - name: KAFKA_LOG_DIRS
              value: "/var/lib/milena/data"
            - name: KAFKA_MILENA_HTTP_LISTENER
              value: ":9404"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
            - name: KAFKA_PROCESS_ROLES
              value: "broker,controller"
            - name: MILENA_BOOTSTRAP_SERVER
              value: "milena-0.milena.$(NAMESPACE).svc:9092,milena-1.milena.$(NAMESPACE).svc:9092,milena-2.milena.$(NAMESPACE).svc:9092"
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: http, containerPort: 9404}
          # The startup and liveness probes ignore other nodes, because restarting this pod would not fix them.
          startupProbe:
            httpGet: {path: "/health?live", port: http}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: "/health?live", port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          # Rolling restarts and evictions wait for this probe. Its delay lets cached DNS records expire.
          readinessProbe:
            httpGet: {path: "/health?in-sync", port: http}
            initialDelaySeconds: 45
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    # Delays a shutdown that would stop writes, for up to four minutes of the grace period. Waiting is pointless if this
                    # node already counts as unavailable, as it does without a quorum, or if the cluster is unreachable (exit code 3).
                    while ((SECONDS < 240)) && milena health --in-sync; do
                        timeout 60 milena cluster can-stop "$KAFKA_NODE_ID"
                        (($? == 1)) || break
                        sleep 3
                    done
                    exit 0
                  - pre-stop.sh
          resources:
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/milena}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
