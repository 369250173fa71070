nodes: 2
routers:
- {name: r1, as: 65010}
- {name: r2, as: 65010}
- {name: r3, as: 65010}
- {name: r4, as: 65010}
- {name: r5, bgp: false}
links:
- {ends: [node-0, r1], cidr: 10.1.0.0/24}
- {ends: [node-1, r5], cidr: 10.5.0.0/24}
- {ends: [r1, r2], cidr: 10.0.12.0/31}
- {ends: [r1, r3], cidr: 10.0.13.0/31}
- {ends: [r2, r3], cidr: 10.0.23.0/31}
- {ends: [r3, r4], cidr: 10.0.34.0/31, delay: 300ms}
- {ends: [r1, r5], cidr: 10.0.15.0/31}
