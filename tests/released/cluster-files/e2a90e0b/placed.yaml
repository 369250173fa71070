apiVersion: podwire.dev/v1alpha1
kind: Cluster
racks: [{name: a}, {name: b}]
nodes: [{name: one, rack: b}, {name: two, rack: a}]
