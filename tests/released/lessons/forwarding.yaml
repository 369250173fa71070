# The example of docs/lessons.md.
title: A node stops forwarding
scenario: |
  After a security update on node-1, the pod client cannot reach the Service web.
question: What did the update change? Undo it.
look: |
  kubectl exec client -- curl -sS -m 2 http://web
cluster: {nodes: 2}
setup:
- apply: |
    apiVersion: v1
    kind: Pod
    metadata: {name: web, labels: {app: web}}
    spec:
      nodeName: node-1
      containers: [{name: main, image: nginx}]
    ---
    apiVersion: v1
    kind: Pod
    metadata: {name: client}
    spec:
      nodeName: node-0
      containers: [{name: main, image: nicolaka/netshoot, command: [sleep, infinity]}]
- kubectl: expose pod web --port=80
fault:
- node: node-1
  run: sysctl -w net.ipv4.ip_forward=0
checks:
- goal: client gets the page of web.
  pod: client
  run: curl -sS -m 2 http://web
  output: Welcome to nginx
hints:
- A node is a router for its pods. Which kernel parameter allows that?
- Run "podwire trace client web:80".
solution:
- node: node-1
  run: sysctl -w net.ipv4.ip_forward=1
explanation: |
  With ip_forward=0, Linux drops packets that are not addressed to the node itself.
