# Three brokers, and three smaller controllers in their own StatefulSet.
brokers:
  storage: {size: 500Gi}
  resources:
    requests: {cpu: "2", memory: 8Gi}
controllers:
  dedicated: true
  storage: {size: 10Gi}
  resources:
    requests: {cpu: 250m, memory: 512Mi}
