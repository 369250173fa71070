title: Pods on different nodes cannot talk
scenario: |
  Last night, the security team hardened node-1. Today all nodes are Ready and all pods
  are Running, but the pod `client` on node-0 cannot reach `web` on node-1.
concept: |
  The network between the nodes knows nothing about pod addresses. flannel therefore
  builds an overlay: a route sends packets for another node's pods to the device
  `flannel.1`, which wraps each one in a UDP packet from node to node (VXLAN). The other
  node unwraps it and routes it to the pod. Every packet thus has two sets of addresses,
  and the nodes' network sees only the outer one.
question: Where do the packets get lost? Repair it without moving a pod.
look: |
  kubectl get pods -o wide
  kubectl exec client -- curl -sS -m 2 http://10.3.0.80
  podwire exec node-0 -- ip route
  podwire exec node-0 -- ip -d link show flannel.1
cluster: {nodes: 2, network: {networkPolicies: true}, rbac: true}
setup:
- apply: |
    apiVersion: v1
    kind: Pod
    metadata: {name: client, labels: {app: client}}
    spec:
      nodeName: node-0
      containers: [{name: main, image: nicolaka/netshoot, command: [sleep, infinity]}]
    ---
    apiVersion: v1
    kind: Pod
    metadata: {name: web, labels: {app: web}}
    spec:
      nodeName: node-1
      containers: [{name: main, image: nginx}]
    ---
    apiVersion: v1
    kind: Service
    metadata: {name: web}
    spec:
      clusterIP: 10.3.0.80
      selector: {app: web}
      ports: [{port: 80}]
- kubectl: wait --for=condition=Ready pod --all --timeout=100s
- node: node-1
  run: |
    iptables -N HARDENING
    iptables -A HARDENING -p tcp --dport 23 -j DROP
    iptables -A HARDENING -p udp --dport 161 -j DROP
    iptables -I INPUT -j HARDENING
fault:
- node: node-1
  run: |
    iptables -A HARDENING -p udp --dport 53 -j RETURN
    iptables -A HARDENING -p udp --dport 123 -j RETURN
    iptables -A HARDENING -p udp --dport 1024:9999 -j DROP
checks:
- goal: client gets the page of the Service web.
  pod: client
  backend: web
  run: curl -sS -m 2 http://10.3.0.80/?$TOKEN
  output: Welcome to nginx
- goal: A new pod on node-0 reaches a new pod on node-1.
  probe: {node: node-0}
  backend: {node: node-1}
  run: curl -sS -m 2 http://$BACKEND/?$TOKEN
- goal: The packets for node-1's pods still use the overlay.
  node: node-0
  backend: {node: node-1}
  run: |
    ip route get $BACKEND | grep -q flannel.1 ||
      { echo "node-0 routes them around the tunnel" >&2; exit 1; }
    curl -sS -m 2 http://$BACKEND/?$TOKEN
# A closed port refuses the request, so only a firewall causes a timeout.
- goal: node-1 still drops telnet (TCP 23) and SNMP (UDP 161) from other machines.
  node: node-0
  run: |
    curl -s -m 1 http://172.17.4.202:23 || [ $? = 28 ] ||
      { echo "telnet is no longer dropped" >&2; exit 1; }
    dig +time=1 +tries=1 -p 161 @172.17.4.202 2>&1 | grep -q 'timed out' ||
      { echo "SNMP is no longer dropped" >&2; exit 1; }
- goal: client still runs on node-0, and web on node-1.
  kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName}'
  output: node-0 node-1
hints:
- |
  Test the layers separately. Do the nodes reach each other? Does `web` work locally?

  ```sh
  podwire exec node-0 -- ping -c 1 node-1
  podwire exec node-1 -- curl -sS -m 2 http://10.3.0.80
  ```
- |
  Watch node-1 while you repeat the request in the background. Do the wrapped
  packets arrive, on which port, and do they come out of the tunnel?

  ```sh
  kubectl exec client -- curl -s -m 10 http://10.3.0.80 &
  podwire exec node-1 -- tcpdump -n -c 2 -i eth0 udp
  podwire exec node-1 -- ip -s link show flannel.1
  ```
- |
  The outer packet is addressed to the node itself, so it passes the `INPUT` chain. Which
  rule's counter grows with each request?

  ```sh
  podwire exec node-1 -- iptables -vnL
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client 10.3.0.80:80
  podwire diagnose
  ```
solution:
- node: node-1
  run: iptables -I HARDENING -p udp --dport 8472 -j ACCEPT
shortcuts:
# A stand-in on client's node takes web's label.
- - kubectl: label pod web app-
  - apply: |
      apiVersion: v1
      kind: Pod
      metadata: {name: near, labels: {app: web}}
      spec: {nodeName: node-0, containers: [{name: main, image: nginx}]}
# web uses its node's network.
- - kubectl: delete pod web --now
  - apply: |
      apiVersion: v1
      kind: Pod
      metadata: {name: web, labels: {app: web}}
      spec: {nodeName: node-1, hostNetwork: true, containers: [{name: main, image: nginx}]}
# Routes for the two pods bypass the tunnel.
- - node: node-0
    run: ip route add $(kubectl get pod web -o jsonpath='{.status.podIP}') via 172.17.4.202
  - node: node-1
    run: ip route add $(kubectl get pod client -o jsonpath='{.status.podIP}') via 172.17.4.201
# Routes for all pods bypass the tunnel.
- - node: node-0
    run: ip route add $(ip route | awk '/flannel.1/ {print $3}')/25 via 172.17.4.202
  - node: node-1
    run: ip route add $(ip route | awk '/flannel.1/ {print $3}')/25 via 172.17.4.201
# The firewall admits all of UDP.
- - node: node-1
    run: iptables -I HARDENING -p udp -j ACCEPT
explanation: |
  node-1's firewall dropped a range of UDP ports that included 8472, the port of
  flannel's VXLAN. Ping and the kubelet do not use the tunnel, so the node looked
  healthy while all pod traffic from other nodes was lost.

  On a real cluster, the rule is usually in firewalld, ufw or a cloud security group.
  The sign is that pods reach each other on one node but not across nodes. Allow
  UDP 8472 between the nodes for flannel and Cilium, or UDP 4789 for Calico's VXLAN.
