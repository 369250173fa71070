apiVersion: podwire.dev/v1alpha1
kind: Cluster
systemPods: true
