# Every field, none with the value it has by itself.
name: tea
network: {type: flannel, podCIDR: 10.60.0.0/15, subnetLen: 25, backend: host-gw}
serviceCIDR: 10.96.0.0/12
nodePortRange: 20000-20100
nodeNetwork: {cidr: 10.20.0.0/16, gateway: 10.20.0.9}
dockerBridge: 172.18.0.1/17
controlPlane: {ip: 10.20.0.10}
etcd: {ip: 10.20.0.11}
nodes:
- name: first
  ip: 10.20.1.1/24
  gateway: 10.20.1.7
  labels: {role: master}
  taints: [{key: role, value: master, effect: NoExecute}]
- second
