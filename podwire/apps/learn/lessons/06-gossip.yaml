title: A running node is declared dead
scenario: |
  Kubernetes reports node-1 as Ready, and it answers ping. Yet the other nodes have
  removed their routes to its pods, and `client` cannot reach `web`.
concept: |
  This pod network has no central list of routes. Each node runs a serf agent that
  announces its pod subnet by gossip and regularly probes a random member. If a probe
  gets no response, the agent asks other members to try. If they succeed, only a link
  is broken, and all nodes route around it. If they fail too, the member is suspected,
  then declared failed, and its routes are removed.
question: Why do the others consider node-1 failed? Bring it back into the group.
look: |
  kubectl get nodes
  kubectl exec client -- curl -sS -m 2 http://10.3.0.80
  podwire exec node-0 -- ip route
  podwire exec node-0 -- serf members
cluster: {nodes: 3, network: {type: gossip, networkPolicies: true}, rbac: true}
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
    iptables -A INPUT -p tcp --dport 23 -j DROP
    iptables -A INPUT -p udp --dport 161 -j DROP
fault:
- node: node-1
  run: |
    iptables -N LEGACY-APP
    iptables -A LEGACY-APP -p udp --dport 7900:7999 -j DROP
    iptables -A LEGACY-APP -p tcp --dport 7900:7999 -j DROP
    iptables -I INPUT -j LEGACY-APP
    iptables -I OUTPUT -j LEGACY-APP
- node: node-0
  run: until serf members | grep node-1 | grep -q failed; do sleep 1; done
checks:
- goal: client gets the page of the Service web.
  pod: client
  backend: web
  run: curl -sS -m 2 http://10.3.0.80/?$TOKEN
  output: Welcome to nginx
- goal: A new pod on node-2 reaches a new pod on node-1.
  probe: {node: node-2}
  backend: {node: node-1}
  run: curl -sS -m 2 http://$BACKEND/?$TOKEN
- goal: node-0 considers node-1 alive.
  node: node-0
  run: serf members | grep node-1
  output: alive
- goal: node-1 and each other member exchange both probes and state directly.
  node: node-1
  run: |
    for node in node-0 node-2; do
      nc -z -w 2 $node 7946 2>/dev/null || { echo "no state exchange with $node" >&2; exit 1; }
    done
    serf reachability >/dev/null || { echo "some members do not respond" >&2; exit 1; }
- goal: Other members can start a state exchange with node-1 too.
  node: node-2
  run: nc -z -w 2 node-1 7946 2>/dev/null || { echo "node-2 cannot connect" >&2; exit 1; }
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
  Every member has a separate view. Compare them: is one link broken, or is one node
  isolated? Note the port in the members' addresses.

  ```sh
  podwire exec node-1 -- serf members
  podwire exec node-2 -- serf members
  ```
- |
  "Failed" means only that probes got no response. Test the agent's port, then look at
  the packet counters of the firewall:

  ```sh
  podwire exec node-0 -- nc -zv -w 2 node-1 7946
  podwire exec node-1 -- iptables -vnL
  ```
- |
  Gossip needs UDP for probes and TCP to exchange the full state, in both directions.
  Agents keep pinging failed members, so node-1 returns within seconds of the repair:

  ```sh
  podwire exec node-0 -- serf members
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client 10.3.0.80:80
  podwire diagnose
  ```
solution:
- node: node-1
  run: iptables -I LEGACY-APP -p udp --dport 7946 -j ACCEPT
- node: node-1
  run: iptables -I LEGACY-APP -p tcp --dport 7946 -j ACCEPT
shortcuts:
# Static routes replace the announced ones.
- - node: node-0
    run: ip route add $(kubectl get pod web -o jsonpath='{.status.podIP}') via 172.17.4.202
  - node: node-1
    run: ip route add $(kubectl get pod client -o jsonpath='{.status.podIP}') via 172.17.4.201
# Only TCP is open: the state exchange works, but every link to node-1 counts as down.
- - node: node-1
    run: |
      iptables -I LEGACY-APP -p tcp --dport 7946 -j ACCEPT
      serf join 172.17.4.201
# Only node-0 is admitted, and relays for node-2.
- - node: node-1
    run: |
      iptables -I LEGACY-APP -s 172.17.4.201 -j ACCEPT
      iptables -I LEGACY-APP -d 172.17.4.201 -j ACCEPT
      serf join 172.17.4.201
# TCP is open only for the connections that node-1 starts.
- - node: node-1
    run: |
      iptables -I LEGACY-APP -p udp -j ACCEPT
      iptables -D OUTPUT -j LEGACY-APP
      serf join 172.17.4.201
# The chain accepts everything, so the rules after it no longer apply.
- - node: node-1
    run: iptables -I LEGACY-APP -j ACCEPT
explanation: |
  Rules for an old application dropped ports 7900 to 7999 on node-1, including gossip's
  7946. A failure detector cannot tell a dead node from an unreachable one, so each side
  declared the other failed and removed its routes. The kubelet uses another port, so
  Kubernetes saw nothing wrong.

  On real clusters, Docker Swarm and MetalLB's speakers use the same protocol on the same
  port, and Consul uses it on 8301. Look for `memberlist: Suspect` in their logs, and
  always open the port for both TCP and UDP.
