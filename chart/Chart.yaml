apiVersion: v2
name: podwire
description: One emulated Kubernetes cluster, with its nodes spread over many pods
type: application
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.25.0-0"
keywords: [emulator, networking, testing]
annotations:
  licenses: Apache-2.0
