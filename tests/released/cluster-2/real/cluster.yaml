apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: flannel
nodes: 1
