apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: {type: calico, ipipMode: Never}
nodeNetwork: {cidr: 10.10.64.0/19, gateway: 10.10.64.1}
controlPlane: {ip: 10.10.64.101}
etcd: {ip: 10.10.64.51}
dns: false
nodes:
- {name: node-0, ip: 10.10.68.222/20}
- {name: node-1, ip: 10.10.95.205/20}
