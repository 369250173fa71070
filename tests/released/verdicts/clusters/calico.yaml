# Network policies, and faults of BGP and IP in IP.
cluster: {nodes: 2, network: calico}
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
  allowed:
    steps:
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: guard}
        spec:
          podSelector: {matchLabels: {app: web}}
          policyTypes: [Ingress]
          ingress: [{from: [{podSelector: {matchLabels: {app: client}}}]}]
    trace: [client, 'web:80']
  deny-all:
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
  other-peer:
    steps:
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: guard}
        spec:
          podSelector: {matchLabels: {app: web}}
          policyTypes: [Ingress]
          ingress: [{from: [{podSelector: {matchLabels: {app: front}}}]}]
    trace: [client, '10.3.0.80:80']
  selects-no-pod:
    steps:
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: typo}
        spec:
          podSelector: {matchLabels: {app: wbe}}
          policyTypes: [Ingress]
          ingress: []
    trace: [client, '10.3.0.80:80']
  dns-forgotten:
    steps:
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: out}
        spec:
          podSelector: {matchLabels: {app: client}}
          policyTypes: [Egress]
          egress: [{to: [{podSelector: {matchLabels: {app: web}}}]}]
    trace: [client, 'web:80']
  service-port-allowed:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: alt}
        spec: {selector: {app: web}, ports: [{port: 8080, targetPort: 80}]}
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: guard}
        spec:
          podSelector: {matchLabels: {app: web}}
          policyTypes: [Ingress]
          ingress: [{from: [], ports: [{port: 8080}]}]
    trace: [client, 'alt:8080']
  global-deny:
    steps:
    - apply:
        apiVersion: crd.projectcalico.org/v1
        kind: GlobalNetworkPolicy
        metadata: {name: deny}
        spec: {selector: app == 'web', ingress: [{action: Deny}]}
    trace: [client, '10.3.0.80:80']
  ipip-blocked:
    steps:
    - in: node-1
      sh: iptables -t raw -I PREROUTING -p 4 -j DROP
    - sleep: 1
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-1
      sh: iptables -t raw -D PREROUTING -p 4 -j DROP
    - sleep: 2
  export-disabled:
    steps:
    - in: node-0
      sh: 'calicoctl patch ippool default-ipv4-ippool -p ''{"spec": {"disableBGPExport": true}}'''
    trace: [client, '10.3.0.80:80']
    undo:
    - in: node-0
      sh: 'calicoctl patch ippool default-ipv4-ippool -p ''{"spec": {"disableBGPExport": false}}'''
  repaired:
    trace: [client, '10.3.0.80:80']
  mesh-off:
    steps:
    - in: node-0
      sh: 'echo ''{"apiVersion": "projectcalico.org/v3", "kind": "BGPConfiguration", "metadata": {"name": "default"},
        "spec": {"nodeToNodeMeshEnabled": false}}'' | calicoctl apply -f -'
    - sleep: 15
    trace: [client, '10.3.0.80:80']
