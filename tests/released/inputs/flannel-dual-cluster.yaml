apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: flannel
ipFamily: dual
nodes: 2
