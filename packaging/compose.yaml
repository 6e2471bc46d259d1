# A three-node Milena cluster on one machine: docker compose up --wait. See docs/guides/docker.md.
# Clients on the host connect to 127.0.0.1:9092, and other services to milena-1:9092. Authentication is disabled.
name: milena

x-node: &node
  image: milena:0.3.0
  command: [server, --from-env]
  user: "9092:9092"
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  # Shutdown usually takes seconds, but may wait up to five minutes for the cluster.
  stop_grace_period: 10m
  healthcheck:
    test: [CMD, /usr/bin/milena, health]
    interval: 5s
    start_period: 5m

x-cluster: &cluster
  # Generate an ID with `milena random-uuid`. It must never change.
  CLUSTER_ID: WCqh5SizS16eNmSZTebVBQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,HOST://:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@milena-1:9093,2@milena-2:9093,3@milena-3:9093
  KAFKA_LOG_DIRS: /var/lib/milena/data
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

services:
  milena-1:
    <<: *node
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://milena-1:9092,CONTROLLER://milena-1:9093,HOST://127.0.0.1:9092
    ports: ["127.0.0.1:9092:19092"]
    volumes: ["data-1:/var/lib/milena"]
  milena-2:
    <<: *node
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://milena-2:9092,CONTROLLER://milena-2:9093,HOST://127.0.0.1:9093
    ports: ["127.0.0.1:9093:19092"]
    volumes: ["data-2:/var/lib/milena"]
  milena-3:
    <<: *node
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://milena-3:9092,CONTROLLER://milena-3:9093,HOST://127.0.0.1:9094
    ports: ["127.0.0.1:9094:19092"]
    volumes: ["data-3:/var/lib/milena"]

volumes:
  data-1: {}
  data-2: {}
  data-3: {}
