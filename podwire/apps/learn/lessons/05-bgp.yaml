title: The routes to a node's pods are gone
scenario: |
  A firewall change on node-1 seemed harmless, until the routing daemons restarted. Now
  `client` on node-0 cannot reach `web` on node-1, although both nodes are Ready.
concept: |
  With Calico, every node is a router. It owns blocks of pod addresses, and its daemon,
  BIRD, advertises them to the other nodes over BGP sessions, which are TCP connections.
  Each peer installs the routes that it learns, and removes them when the session ends.
  Pod traffic does not use the sessions, but it needs their routes.
question: Why does node-0 have no route to `web`? Make the nodes learn their routes again.
look: |
  kubectl get pods -o wide
  kubectl exec client -- curl -sS -m 2 http://10.3.0.80
  podwire exec node-0 -- ip route
cluster: {nodes: 2, network: calico, rbac: true}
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
    iptables -t raw -A PREROUTING -p tcp --dport 23 -j DROP
    iptables -t raw -A PREROUTING -p udp --dport 161 -j DROP
fault:
- node: node-1
  run: |
    iptables -t raw -I PREROUTING -p tcp --dport 100:442 -j DROP
    iptables -t raw -I PREROUTING -p tcp --sport 100:442 -j DROP
    birdc restart all
- node: node-0
  run: birdc restart all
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
- goal: node-0 learns routes from node-1, so future address blocks work too.
  node: node-0
  run: |
    birdc show protocols | grep Established | grep -q 172_17_4_202 ||
      { echo "node-0 learns no routes from node-1" >&2; exit 1; }
- goal: node-1 can open a new session, so the repair survives BIRD's next restart.
  node: node-1
  run: nc -z -w 2 node-0 179 2>/dev/null || { echo "it cannot connect to node-0" >&2; exit 1; }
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
settle: 15s
hints:
- |
  Learned routes are marked `proto bird`. Ask BIRD about its peers; a working session is
  `Established`.

  ```sh
  podwire exec node-0 -- birdc show protocols
  ```
- |
  BGP uses TCP port 179. Does the handshake complete, although ping works?

  ```sh
  podwire exec node-0 -- ping -c 1 node-1
  podwire exec node-0 -- nc -zv -w 2 node-1 179
  ```
- |
  iptables has several tables, and `iptables -L` shows only one. Search all of them for
  rules that are not Calico's or kube-proxy's. Either peer may open the connection.

  ```sh
  podwire exec node-1 -- iptables-save -c | grep DROP | grep -v -e cali -e KUBE
  ```

  After the repair, BIRD retries by itself; `birdc restart all` on node-1 saves the wait.
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client 10.3.0.80:80
  podwire diagnose
  ```
solution:
- node: node-1
  run: iptables -t raw -I PREROUTING -p tcp --dport 179 -j ACCEPT
- node: node-1
  run: iptables -t raw -I PREROUTING -p tcp --sport 179 -j ACCEPT
- node: node-0
  run: birdc restart all
  optional: BIRD retries by itself.
shortcuts:
# web uses its node's network.
- - kubectl: delete pod web --now
  - apply: |
      apiVersion: v1
      kind: Pod
      metadata: {name: web, labels: {app: web}}
      spec: {nodeName: node-1, hostNetwork: true, containers: [{name: main, image: nginx}]}
# Static routes replace the learned ones.
- - node: node-0
    run: ip route add $(kubectl get pod web -o jsonpath='{.status.podIP}') via 172.17.4.202
  - node: node-1
    run: ip route add $(kubectl get pod client -o jsonpath='{.status.podIP}') via 172.17.4.201
# The firewall opens only until the routes are learned.
- - node: node-1
    run: |
      iptables -t raw -I PREROUTING -j ACCEPT
      birdc restart all
      until ip route | grep -q 'via 172.17.4.201.*bird'; do sleep 1; done
      sleep 2
      iptables -t raw -D PREROUTING -j ACCEPT
# Only the sessions that node-1 opens work.
- - node: node-1
    run: iptables -t raw -D PREROUTING -p tcp --sport 100:442 -j DROP
# The firewall admits everything from node-0.
- - node: node-1
    run: |
      iptables -t raw -I PREROUTING -s 172.17.4.201 -j ACCEPT
      birdc restart all
explanation: |
  node-1's firewall dropped a range of TCP ports that included BGP's 179. Without a
  session, the nodes had no routes to each other's pods. Follow such a chain back to its
  start: no response, no route, no session, a firewall rule. A static route would hide
  the symptom only until a node claims another block.

  On a real cluster, calico-node pods become unready with `BGP not established`, and
  `calicoctl node status` shows `Connect` or `Active`. The outage can begin long after the
  change: at the next restart, or when the hold timer expires.
