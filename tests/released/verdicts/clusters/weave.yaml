# Mistakes with names, faults of DNS, and a firewall that blocks Weave's frames.
cluster: {nodes: 2, network: weave}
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
  misspelled-target:
    trace: [client, 'wbe:80']
  wrong-domain:
    trace: [client, 'web.default.svc.corp:80']
  good-alias:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: good}
        spec: {type: ExternalName, externalName: web.default.svc.cluster.local}
    trace: [client, 'good:80']
  misspelled-alias:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: typo}
        spec: {type: ExternalName, externalName: wbe.default.svc.cluster.local}
    trace: [client, 'typo:80']
  node-resolver:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: plain, labels: {app: plain}}
        spec:
          nodeName: node-0
          containers:
          - name: main
            image: nicolaka/netshoot
            command: [sleep, infinity]
          terminationGracePeriodSeconds: 0
          dnsPolicy: Default
    trace: [plain, 'web:80']
  host-alias:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: aliased, labels: {app: aliased}}
        spec:
          nodeName: node-0
          containers:
          - name: main
            image: nicolaka/netshoot
            command: [sleep, infinity]
          terminationGracePeriodSeconds: 0
          hostAliases: [{ip: 10.2.9.9, hostnames: [web]}]
    trace: [aliased, 'web:80']
  wrong-name-server:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: own, labels: {app: own}}
        spec:
          nodeName: node-0
          containers:
          - name: main
            image: nicolaka/netshoot
            command: [sleep, infinity]
          terminationGracePeriodSeconds: 0
          dnsPolicy: None
          dnsConfig: {nameservers: [10.3.0.53]}
    trace: [own, 'web:80']
  dns-down:
    steps:
    - fault: [crash, dns]
    trace: [client, 'web:80']
  dns-slow:
    steps:
    - {fault: [slow, dns], delay: 2}
    trace: [client, 'web:80']
  repaired:
    trace: [client, '10.3.0.80:80']
  weave-port-blocked:
    steps:
    - in: node-1
      sh: iptables -I INPUT -p udp --dport 6783 -j DROP
    - sleep: 1
    trace: [client, '10.3.0.80:80']
