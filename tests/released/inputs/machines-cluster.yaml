apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: weave
nodes: 1
