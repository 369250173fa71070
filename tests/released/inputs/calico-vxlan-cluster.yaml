apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: calico
installNetwork: false
nodes: 2
