# packaging/kubernetes.yaml as it was before the chart. Installations of this manifest must keep working.
apiVersion: v1
kind: Service
metadata:
  name: milena
spec:
  clusterIP: None
  # A node becomes ready only after the other nodes can resolve its name.
  publishNotReadyAddresses: true
  selector: {app: milena}
  ports:
    - {name: kafka, port: 9092}
    - {name: http, port: 9404}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: milena
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: milena}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: milena
spec:
  replicas: 3
  serviceName: milena
  # Readiness requires a quorum, so the pods must start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: milena}
  template:
    metadata:
      labels: {app: milena}
    spec:
      # Otherwise a service named kafka-ui would add variables such as KAFKA_UI_PORT, which look like configs.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Shutdown usually takes seconds, but may wait up to five minutes for the cluster.
      terminationGracePeriodSeconds: 600
      securityContext:
        runAsNonRoot: true
        runAsUser: 9092
        runAsGroup: 9092
        fsGroup: 9092
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: milena}
      containers:
        - name: milena
          image: milena:0.2.0
          args: [server, --from-env]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # Generate an ID with `milena random-uuid`. It must never change.
            - {name: CLUSTER_ID, value: 9aerWvCqSjqqCtYrf1NJWA}
            - {name: KAFKA_PROCESS_ROLES, value: "broker,controller"}
            - {name: KAFKA_LISTENERS, value: "PLAINTEXT://:9092,CONTROLLER://:9093"}
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD).milena.$(NAMESPACE).svc:9092,CONTROLLER://$(POD).milena:9093
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@milena-0.milena:9093,1@milena-1.milena:9093,2@milena-2.milena:9093
            - {name: KAFKA_LOG_DIRS, value: /var/lib/milena/data}
            - {name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: KAFKA_MIN_INSYNC_REPLICAS, value: "2"}
            - {name: KAFKA_MILENA_HTTP_LISTENER, value: ":9404"}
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
          # Rolling restarts and evictions wait for this probe.
          readinessProbe:
            httpGet: {path: "/health?in-sync", port: http}
            # DNS may return the pod's old address for 30 seconds, and other nodes may keep trying it for 10 more.
            initialDelaySeconds: 45
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/milena}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
