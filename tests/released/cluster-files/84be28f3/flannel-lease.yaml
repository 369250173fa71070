apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: {type: flannel, leaseDuration: 10s}
