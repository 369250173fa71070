apiVersion: v2
name: podwire
description: One emulated Kubernetes cluster, with its nodes spread over many pods
type: application
# Helm requires SemVer, which spells Python's X.Y.Z.devN as X.Y.Z-devN.
version: 0.8.0-dev0
appVersion: "0.8.0.dev0"
kubeVersion: ">=1.25.0-0"
keywords: [emulator, networking, testing]
annotations:
  licenses: Apache-2.0
