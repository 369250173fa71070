# With the other files: each field that is new in this release, with a value that is not its default.
apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: calico
zones: {count: 2, delay: 10ms}
spines: 3
clients: 1
loadBalancerMode: l2
racks:
- {name: a, nodes: 2, routers: 2, zone: zone-1}
- {name: b, nodes: 1, zone: zone-0}
