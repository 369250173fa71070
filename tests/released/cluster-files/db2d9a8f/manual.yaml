# The example of docs/cluster-file.md.
apiVersion: podwire.dev/v1alpha1
kind: Cluster
name: podwire
network: {type: flannel}
serviceCIDR: 10.3.0.0/16
nodePortRange: 30000-32767
nodeNetwork: {cidr: 172.17.4.0/22, gateway: 172.17.4.1}
dockerBridge: 172.18.0.1/16              # an idle docker0 on every node; none by default
controlPlane: {ip: 172.17.4.101}
etcd: {ip: 172.17.4.51}
controlTraffic: auto                     # or emulated, host
open: false
dns: true                                # false: no cluster DNS
era: modern                              # or "2018", "2017"
nodeNames: hostname                      # or address: what Kubernetes calls a node
externalDNS: false                       # true: this machine's resolver knows names outside; or the address of one
loadBalancerPool: 172.17.7.128/25        # or none
rbac: false                              # true: roles and bindings say who may do what
kubeProxy: {mode: iptables}              # or nftables
images: {source: built-in}               # or local, registry: pods may run real images
nodes:                                   # or a number; 3 by default
- {name: c1, ip: 172.17.4.101, labels: {role: master}, taints: [{key: role, effect: NoSchedule}]}
- {name: w1, ip: 172.17.4.201}
- {name: e1, ip: 172.17.4.51, kubelet: false}
