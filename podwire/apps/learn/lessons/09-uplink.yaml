title: Two racks lose each other
scenario: |
  `client` on node-0 in rack-0 cannot reach `web` on node-1 in rack-1. A technician shut
  down one router port this morning, and says that this cannot be the cause: every rack
  has two uplinks.
concept: |
  Each rack has a top-of-rack router (tor-0, tor-1) with an uplink to each spine (spine-0,
  spine-1). The routers exchange routes by BGP. A route that arrives through both spines
  gets two next hops, and a hash of each flow picks one: equal-cost multipath, or ECMP.
  When a link fails, its session ends and its routes are withdrawn.
question: Why did the second uplink not help? Restore the connection and its redundancy.
look: |
  kubectl exec client -- curl -sS -m 2 http://10.3.0.80
  podwire exec node-0 -- traceroute -n 172.20.1.11
  podwire exec tor-0 -- ip route
cluster: {nodes: 2, racks: 2, network: calico, rbac: true}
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
fault:
- node: tor-0
  run: ip link set eth1 down
- node: spine-1
  run: ip link set eth1 down
checks:
- goal: client gets the page of the Service web.
  pod: client
  backend: web
  run: curl -sS -m 2 http://10.3.0.80/?$TOKEN
  output: Welcome to nginx
- goal: A new pod on node-0 reaches a new pod on node-1, ten times in a row.
  probe: {node: node-0}
  backend: {node: node-1}
  run: for i in $(seq 10); do curl -fsS -m 2 -o /dev/null http://$BACKEND/?$TOKEN; done
- goal: tor-0 learns routes to rack-1 from both spines.
  node: tor-0
  run: |
    ip route show 172.20.1.0/24 | grep -c nexthop | grep -q 2 &&
      birdc show route 172.20.1.0/24 | grep -c '\[spine' | grep -q 2 ||
      { echo "it has learned fewer than two paths" >&2; exit 1; }
- goal: tor-1 learns routes to rack-0 from both spines.
  node: tor-1
  run: |
    ip route show 172.20.0.0/24 | grep -c nexthop | grep -q 2 &&
      birdc show route 172.20.0.0/24 | grep -c '\[spine' | grep -q 2 ||
      { echo "it has learned fewer than two paths" >&2; exit 1; }
- goal: client still runs on node-0, and web on node-1.
  kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName}'
  output: node-0 node-1
settle: 20s
hints:
- |
  Routers have a shell and BIRD, like nodes. Which sessions are not `Established`?

  ```sh
  podwire exec tor-0 -- birdc show protocols
  podwire exec tor-1 -- birdc show protocols
  ```
- |
  Each rack still has one uplink. Is there a spine that knows both racks' subnets,
  172.20.0.0/24 and 172.20.1.0/24?

  ```sh
  podwire exec spine-0 -- ip route
  podwire exec spine-1 -- ip route
  ```
- |
  Look at both ends of each failed link. `NO-CARRIER` means that the other end is down; an
  interface without the flag `UP` was shut down on this router.

  ```sh
  podwire exec tor-1 -- ip link
  podwire exec spine-1 -- ip link
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client 10.3.0.80:80
  podwire diagnose
  ```
solution:
- node: tor-0
  run: ip link set eth1 up
- node: spine-1
  run: ip link set eth1 up
shortcuts:
# One link restores the traffic, but not the redundancy.
- - node: spine-1
    run: ip link set eth1 up
# A route by hand replaces the second learned one.
- - node: spine-1
    run: ip link set eth1 up
  - node: tor-0
    run: ip route replace 172.20.1.0/24 proto bird nexthop via 172.23.1.0 nexthop via 172.20.0.11
explanation: |
  tor-0's uplink to spine-0 had been down for a while, and ECMP hid that: all flows used
  spine-1. When spine-1's port to tor-1 was shut down too, each rack had one uplink left,
  but no spine reached both racks. Repairing one link restores the traffic, and leaves
  the network one failure away from the next outage.

  On a real network, alert on BGP sessions and on the number of next hops, not only on
  reachability. A link that fails without losing its carrier is worse: it drops its share
  of the flows until the hold timer expires, unless BFD detects the failure first.
