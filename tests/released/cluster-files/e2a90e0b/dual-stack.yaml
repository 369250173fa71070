apiVersion: podwire.dev/v1alpha1
kind: Cluster
ipFamily: dual
network: {type: calico, podCIDR: "10.70.0.0/16,fd00:70::/56"}
serviceCIDR: 10.96.0.0/16,fd00:96::/112
zones: 2
nodes: [{name: one, zone: zone-1}, {name: two, zone: zone-0}]
systemPods: true
images: {unknown: stand-in}
addons: {ingress: false, metrics: false, storageClass: standard}
loadBalancerMode: l2
clients: 2
