# Links that the gossip network routes around, and faults that it cannot hide.
cluster: {nodes: 3, network: gossip, dns: false}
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
  healed-after-two-cuts:
    steps:
    - {cut: [node-0, node-1], for: 5}
    - sleep: 5
    - {cut: [node-0, node-1], for: 5}
    - sleep: 5
    trace: [client, '10.3.0.80:80']
    undo:
    - sleep: 120
  detour:
    steps:
    - fault: [cut, node-0, node-2]
    - sleep: 15
    trace: [node-2, client]
    undo:
    - sleep: 60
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
  forward-rejected:
    steps:
    - in: node-1
      sh: iptables -I FORWARD -j REJECT
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: iptables -D FORWARD -j REJECT
    - sleep: 2
  repaired:
    trace: [client, '10.3.0.80:80']
  powered-off:
    steps:
    - fault: [poweroff, node-1]
    trace: [client, '10.3.0.80:80']
    undo:
    - sleep: 0
