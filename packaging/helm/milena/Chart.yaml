apiVersion: v2
name: milena
description: A cluster of Milena, an implementation of Apache Kafka in Rust
version: 0.3.0
appVersion: 0.3.0
# Node IDs come from the pod-index label.
kubeVersion: ">=1.28.0-0"
keywords: [kafka]
