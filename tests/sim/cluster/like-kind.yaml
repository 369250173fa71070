# As with kind, pods have the nodes' MTU, and the API server has the address of a node.
network: {type: flannel, podCIDR: 10.244.0.0/16, backend: host-gw}
serviceCIDR: 10.96.0.0/16
systemPods: true
controlPlane: {ip: 172.17.4.201}
nodes:
- {name: node-0, ip: 172.17.4.201}
- {name: node-1}
