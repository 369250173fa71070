apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: gossip
ipFamily: dual
nodes: 2
