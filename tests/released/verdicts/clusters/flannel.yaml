# Changes of the nodes' kernels, and faults of links, daemons and machines.
cluster: {nodes: 2, dns: false}
setup:
- apply:
    apiVersion: v1
    kind: Pod
    metadata: {name: client, labels: {app: client}}
    spec:
      nodeName: node-0
      containers:
      - name: main
        image: nicolaka/netshoot
        command: [sleep, infinity]
      terminationGracePeriodSeconds: 0
- apply:
    apiVersion: v1
    kind: Pod
    metadata: {name: w1, labels: {app: web}}
    spec: {nodeName: node-1, containers: [{name: main, image: nginx}]}
- apply:
    apiVersion: v1
    kind: Service
    metadata: {name: web}
    spec:
      selector: {app: web}
      ports: [{port: 80}]
      clusterIP: 10.3.0.80
- wait: [pod/client, ready]
- wait: [service/web, served]
- sleep: 15
cases:
  healthy:
    trace: [client, '10.3.0.80:80']
  harmless-rule:
    steps:
    - in: node-1
      sh: iptables -I INPUT -p tcp --dport 22 -j DROP
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: iptables -D INPUT -p tcp --dport 22 -j DROP
    - sleep: 2
  forwarding-off:
    steps:
    - in: node-1
      sh: sysctl -w net.ipv4.ip_forward=0
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: sysctl -w net.ipv4.ip_forward=1
    - sleep: 2
  bridge-nf-call-off:
    steps:
    - in: node-1
      sh: sysctl -w net.bridge.bridge-nf-call-iptables=0
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: sysctl -w net.bridge.bridge-nf-call-iptables=1
    - sleep: 2
  vxlan-port-blocked:
    steps:
    - in: node-1
      sh: iptables -I INPUT -p udp --dport 8472 -j DROP
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: iptables -D INPUT -p udp --dport 8472 -j DROP
    - sleep: 2
  qdisc:
    steps:
    - in: node-1
      sh: tc qdisc add dev eth0 root netem loss 100%
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: tc qdisc del dev eth0 root
    - sleep: 2
  blackhole:
    steps:
    - in: node-1
      sh: ip route add blackhole $(kubectl get pod client -o jsonpath={.status.podIP})
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: ip route del blackhole $(kubectl get pod client -o jsonpath={.status.podIP})
    - sleep: 2
  wrong-arp-entry:
    steps:
    - in: node-0
      sh: ip neigh replace 172.17.4.202 lladdr 02:00:00:00:00:07 dev eth0 nud permanent
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-0
      sh: ip neigh del 172.17.4.202 dev eth0
    - sleep: 2
  small-mtu:
    steps:
    - in: node-0
      sh: ip link set eth0 mtu 1400
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-0
      sh: ip link set eth0 mtu 1500
    - sleep: 2
  vxlan-checksum:
    steps:
    - fault: [incident, vxlan-checksum, node-0]
    trace: [node-0, '10.3.0.80:80']
  pods-cut:
    steps:
    - fault: [cut, client, w1]
    trace: [client, '10.3.0.80:80']
  nodes-cut:
    steps:
    - fault: [cut, node-0, node-1]
    trace: [client, '10.3.0.80:80']
  delay:
    steps:
    - {fault: [impair, node-0, node-1], delay: 0.2}
    trace: [client, '10.3.0.80:80']
  flanneld-hangs:
    steps:
    - fault: [hang, node-1/flanneld]
    trace: [client, '10.3.0.80:80']
  kube-proxy-crashed:
    steps:
    - fault: [crash, kube-proxy]
    trace: [client, '10.3.0.80:80']
  kubelet-stopped:
    steps:
    - in: node-1
      sh: systemctl stop kubelet
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: systemctl start kubelet
    - sleep: 2
  unenforced-policy:
    steps:
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: deny-all}
        spec:
          podSelector: {matchLabels: {app: web}}
          policyTypes: [Ingress]
          ingress: []
    trace: [client, '10.3.0.80:80']
  repaired:
    trace: [client, '10.3.0.80:80']
  bridge-deleted:
    steps:
    - in: node-1
      sh: ip link del cni0
    trace: [client, '10.3.0.80:80']
