apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: calico
spines: 1
racks:
- {name: a, nodes: 1}
- {name: b, nodes: 1}
