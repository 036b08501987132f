apiVersion: v2
name: highwater
description: A replicated event broker that serves gRPC and the Kafka protocol
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.27.0-0"
