apiVersion: podwire.dev/v1alpha1
kind: Cluster
nodes: 3
routers: [r1, {name: r2, as: 65010}, {name: r3, bgp: false}]
links:
- [node-0, node-1, r1]
- {ends: [node-2, r3], cidr: 10.0.2.0/24}
- {ends: [r1, r2], delay: 20ms, jitter: 1ms, loss: 1, rate: 100mbit, mtu: 1400}
- [r2, r3]
