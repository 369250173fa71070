apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: {type: gossip, podCIDR: 10.70.0.0/16, subnetLen: 26, encryption: true, profile: local}
nodes: 2
