# The example of README.md.
apiVersion: podwire.dev/v1alpha1
kind: Cluster
name: podwire
network: {type: flannel, podCIDR: 10.2.0.0/16, subnetLen: 24, backend: vxlan}   # or host-gw
# {type: calico, podCIDR: 192.168.0.0/16, blockSize: 26, ipipMode: Always, vxlanMode: Never, natOutgoing: true,
#  asNumber: 64512, nodeToNodeMesh: true, bgpPort: 1790}
serviceCIDR: 10.3.0.0/16
nodePortRange: 30000-32767
nodeNetwork: {cidr: 172.17.4.0/22, gateway: 172.17.4.1}
dockerBridge: 172.18.0.1/16              # an idle docker0 on every node; none by default
nodes:                                   # or a number
- {name: c1, ip: 172.17.4.101, labels: {role: master}, taints: [{key: role, effect: NoSchedule}]}
- {name: w1, ip: 172.17.4.201}           # 10.10.95.205/20 puts a node into a subnet of its own, behind a gateway
controlPlane: {ip: 172.17.4.100}
etcd: {ip: 172.17.4.51}                  # or endpoints: [http://…] of an etcd of your own
