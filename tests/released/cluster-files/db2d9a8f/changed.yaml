# Each field of docs/cluster-file.md with a value that is not its default.
apiVersion: podwire.dev/v1alpha1
kind: Cluster
name: changed
network: {type: gossip, podCIDR: 10.70.0.0/16, subnetLen: 26, serf: false, encryption: MDEyMzQ1Njc4OWFiY2RlZg==, profile: fast}
serviceCIDR: 10.96.0.0/16
nodePortRange: 31000-31999
nodeNetwork: {cidr: 172.30.0.0/22, gateway: 172.30.0.2}
dockerBridge: 172.18.0.1/16
controlPlane: {ip: 172.30.0.11}
etcd: {ip: 172.30.0.12}
controlTraffic: host
open: true
nodeNames: address
externalDNS: true
loadBalancerPool: 172.30.2.0/25
rbac: true
kubeProxy: {mode: nftables}
images: {source: local, hostPaths: [/srv]}
timings: {notReadyAfter: 5s, evictAfter: 10s}
nodes:
- {name: c1, ip: 172.30.0.11, labels: {role: master}, taints: [{key: role, effect: NoExecute}], schedulable: false}
- {name: w1, ip: 172.30.1.205/24, gateway: 172.30.1.9, files: {note: text}, images: [nginx], ports: ["8080:31080"]}
- {name: w2, joinsLast: true}
- {name: w3}
- {name: e1, ip: 172.30.0.12, kubelet: false}
