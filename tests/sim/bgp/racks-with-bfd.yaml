network: {type: calico, bfd: {}}
racks: 2
nodes: 2
