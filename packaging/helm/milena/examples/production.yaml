# TLS, SCRAM, external access, racks and monitoring. See docs/guides/kubernetes.md for the Secrets.
tls: {secretName: milena-tls}
auth:
  enabled: true
  users:
    - {name: app, secretName: milena-secrets, key: app-password}
external:
  type: LoadBalancer
  brokers:
    - {host: kafka-0.example.com, port: 9094}
    - {host: kafka-1.example.com, port: 9094}
    - {host: kafka-2.example.com, port: 9094}
rack: {enabled: true}
web:
  enabled: true
  sessionKey: {secretName: milena-secrets, key: session-key}
metrics: {podMonitor: true, prometheusRule: true}
networkPolicy:
  monitoring:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
config:
  message.max.bytes: 20971520
provisioning: |
  milena topic create orders --partitions 6 --if-not-exists
  milena topic alter orders --set retention.ms=30d
  milena acl add User:app produce orders
  milena acl add User:app consume orders --group billing
