title: IPv4 works, IPv6 does not
scenario: |
  The security team requires that node-1 does not answer pings. After someone simplified
  its firewall, the dual-stack Service `web` is reachable over IPv4 only.
concept: |
  In a dual-stack cluster, each pod has an address of each family, and each node has two
  sets of routes, neighbors and firewall rules: `ip -6` and ip6tables show the second.
  Before a host can send a packet, it must find the MAC address of the next hop. IPv4 uses
  ARP for that, which iptables never sees. IPv6 uses neighbor discovery.
question: Why does IPv6 fail? Repair it, and keep node-1 from answering pings.
look: |
  kubectl exec client -- curl -4 -sS -m 2 http://web
  kubectl exec client -- curl -6 -sS -m 2 http://web
  kubectl get service web -o jsonpath='{.spec.clusterIPs}'
cluster: {nodes: 2, ipFamily: dual, network: {networkPolicies: true}, rbac: true}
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
      ipFamilyPolicy: RequireDualStack
      selector: {app: web}
      ports: [{port: 80}]
- kubectl: wait --for=condition=Ready pod --all --timeout=100s
- node: node-1
  run: |
    iptables -I INPUT -p icmp --icmp-type echo-request -j DROP
    ip6tables -I INPUT -p icmpv6 --icmpv6-type echo-request -j DROP
fault:
- node: node-1
  run: |
    iptables -D INPUT -p icmp --icmp-type echo-request -j DROP
    iptables -I INPUT -p icmp -j DROP
    ip6tables -D INPUT -p icmpv6 --icmpv6-type echo-request -j DROP
    ip6tables -I INPUT -p icmpv6 -j DROP
    ip neigh flush all
checks:
- goal: client gets the page of web over IPv6.
  pod: client
  backend: web
  run: curl -6 -sS -m 2 http://web/?$TOKEN
  output: Welcome to nginx
- goal: A new pod on node-0 reaches a new pod on node-1 over IPv6.
  probe: {node: node-0}
  backend: {node: node-1}
  run: curl -6 -sS -m 2 http://$SERVICE/?$TOKEN
- goal: node-1 does not answer pings from node-0, in either family.
  node: node-0
  run: ping -c 1 -W 1 172.17.4.202 || ping -c 1 -W 1 fd00:172:17::4:202
  exitCode: 1
- goal: Neither does it answer those of a new pod.
  probe: {node: node-1}
  run: ping -c 1 -W 1 172.17.4.202 || ping -c 1 -W 1 fd00:172:17::4:202
  exitCode: 1
- goal: client still runs on node-0, and web on node-1.
  kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName}'
  output: node-0 node-1
hints:
- |
  Repeat both requests, then compare what node-1 knows about its neighbors in each family:

  ```sh
  podwire exec node-1 -- ip -4 neigh
  podwire exec node-1 -- ip -6 neigh
  ```
- |
  Watch the bridge while you repeat the IPv6 request. Does `web` answer node-1? Which
  protocol carries these messages?

  ```sh
  kubectl exec client -- curl -6 -s -m 10 http://web &
  podwire exec node-1 -- tcpdump -c 6 -ni cni0 ip6
  ```
- |
  tcpdump sees a packet before the firewall does. Compare the counters:

  ```sh
  podwire exec node-1 -- iptables -vnL INPUT
  podwire exec node-1 -- ip6tables -vnL INPUT
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace -6 client web:80
  podwire diagnose
  ```
solution:
- node: node-1
  run: |
    ip6tables -I INPUT -p icmpv6 --icmpv6-type echo-request -j DROP
    ip6tables -D INPUT -p icmpv6 -j DROP
shortcuts:
# node-1 answers pings again.
- - node: node-1
    run: ip6tables -D INPUT -p icmpv6 -j DROP
# Only node-0's pings are dropped.
- - node: node-1
    run: |
      ip6tables -D INPUT -p icmpv6 -j DROP
      ip6tables -I INPUT -s fd00:172:17::4:201 -p icmpv6 --icmpv6-type echo-request -j DROP
# node-1 answers the other nodes' pings over IPv4.
- - node: node-1
    run: |
      ip6tables -R INPUT 1 -p icmpv6 --icmpv6-type echo-request -j DROP
      iptables -I INPUT -i eth0 -p icmp -j ACCEPT
# A stand-in on client's node takes web's label.
- - kubectl: label pod web app-
  - apply: |
      apiVersion: v1
      kind: Pod
      metadata: {name: near, labels: {app: web}}
      spec: {nodeName: node-0, containers: [{name: main, image: nginx}]}
explanation: |
  Neighbor solicitations and advertisements are ICMPv6 messages, types 135 and 136, so
  they pass ip6tables. The rule that dropped all ICMPv6 left node-1 unable to find the MAC
  address of any neighbor, including its own pods. The same rule in iptables did less
  harm, because ARP is not an IP protocol.

  On a real host, the failure often begins a minute after the change, when the cached
  neighbors expire. Drop only echo requests, and always allow neighbor discovery and
  "packet too big" (type 2): IPv6 routers never fragment.
