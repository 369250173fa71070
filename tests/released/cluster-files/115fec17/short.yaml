# Names instead of mappings, and a number of nodes.
network: calico
nodes: 2
