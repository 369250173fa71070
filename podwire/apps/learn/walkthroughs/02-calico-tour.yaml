title: Every node is a router, with Calico and BGP
scenario: |
  See how Calico connects pods without a bridge, how the nodes learn their routes over
  BGP, and what happens when one session ends.

  The cluster has three nodes. `podwire exec NODE -- COMMAND` runs a command on a node, as
  `ssh` would.
cluster: {nodes: 3, network: calico, rbac: true}
setup:
- kubectl: -n kube-system rollout status deployment coredns --timeout=100s
settle: 15s
steps:
- title: A pool is divided into blocks
  text: |
    Calico takes the addresses of pods from an *IP pool*:

    ```sh
    podwire calicoctl get ippool -o wide
    ```

    A node claims a *block* of 64 addresses, a /26, and claims another when that is full.
    The other nodes then need one route for each block, instead of one for each pod.

    ```sh
    podwire calicoctl ipam show --show-blocks
    ```

    There are three blocks, one for each node. The addresses in use belong to the nodes'
    tunnel devices and to the DNS pods.
- title: Start two pods
  text: |
    Create `client` on node-0 and `web` on node-1:

    ```sh
    kubectl apply -f - <<EOF
    apiVersion: v1
    kind: Pod
    metadata: {name: client}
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
    EOF
    ```

    Their addresses come from two different blocks. Keep that of `web` in a variable for
    the next steps:

    ```sh
    kubectl wait --for=condition=Ready pod client web
    kubectl get pods -o wide
    WEB=$(kubectl get pod web -o jsonpath='{.status.podIP}')
    ```
  checks:
  - goal: client runs on node-0, and web on node-1.
    kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName} {.items[*].status.phase}'
    output: node-0 node-1 Running Running
- title: Routes replace the bridge
  text: |
    A pod's address is a /32, so it has no neighbors, and it sends every packet to the
    gateway 169.254.1.1. No interface has that address. The node's end of the pod's veth
    pair responds to the ARP request for it, with the MAC address `ee:ee:ee:ee:ee:ee`:

    ```sh
    kubectl exec client -- ip route
    kubectl exec client -- ping -c 1 $WEB
    kubectl exec client -- ip neigh
    ```

    The node has three kinds of routes for pods:

    ```sh
    podwire exec node-1 -- ip route
    ```

    | Route | Meaning |
    |---|---|
    | `ADDRESS dev cali…` | One pod of this node, behind its veth pair. |
    | `blackhole BLOCK` | Drops the packets for the unused addresses of this node's block. |
    | `BLOCK via NODE dev tunl0` | Another node's block. |

    Which device leads to `web`? Record its name with
    `kubectl annotate --overwrite pod web device=NAME`.
  checks:
  - goal: The annotation device of web names its interface on node-1.
    node: node-1
    run: |
      name=$(kubectl get pod web -o jsonpath='{.metadata.annotations.device}')
      [ -n "$name" ] || { echo "web has no annotation device" >&2; exit 1; }
      address=$(kubectl get pod web -o jsonpath='{.status.podIP}')
      ip route get $address | grep -qF "dev $name " ||
        { echo "the route to $address does not use $name" >&2; exit 1; }
  hints:
  - |
    The kernel can look up the route for you. The name follows `dev`.

    ```sh
    podwire exec node-1 -- ip route get $WEB
    ```
  solution: |
    WEB=$(kubectl get pod web -o jsonpath='{.status.podIP}')
    DEVICE=$(podwire exec node-1 -- ip route get $WEB | grep -o 'cali[0-9a-f]*')
    kubectl annotate --overwrite pod web device=$DEVICE
- title: BGP distributes the blocks
  text: |
    The routes with `proto bird` come from BIRD, a routing daemon on each node. It has a
    BGP session, a TCP connection to port 179, with every other node. This is called a
    *full mesh*:

    ```sh
    podwire exec node-0 -- calicoctl node status
    podwire exec node-0 -- birdc show protocols
    ```

    Both commands show the same two sessions, in the state `Established`. BIRD names each
    after the peer's address; node-1 is 172.17.4.202. Over each session, a node advertises
    its own block and learns the peer's:

    ```sh
    podwire exec node-0 -- birdc show route protocol Mesh_172_17_4_202
    podwire exec node-0 -- birdc show route export Mesh_172_17_4_202
    ```
- title: Watch IPIP on the wire
  text: |
    The routes to other nodes use the device `tunl0`, which puts a second IP header in
    front of each packet. This is IP in IP, protocol number 4. Ping `web` in the background
    for a minute, and capture two packets on node-1:

    ```sh
    kubectl exec client -- ping -c 60 $WEB > /dev/null &
    podwire exec node-1 -- tcpdump -n -c 2 -i eth0 ip proto 4
    ```

    Each line has the nodes' addresses first, and then the pods'. There is no UDP header
    and no inner Ethernet header, so the tunnel costs only 20 bytes, and a pod's MTU is
    1480:

    ```sh
    kubectl exec client -- ip link show eth0
    ```
- title: End a session
  text: |
    Shut down node-1's session with node-0:

    ```sh
    podwire exec node-1 -- birdc disable Mesh_172_17_4_201
    ```

    node-0 receives a notification, and removes the route that it learned over this
    session. Of its two routes through `tunl0`, only that to node-2 is left:

    ```sh
    podwire exec node-0 -- birdc show protocols
    podwire exec node-0 -- ip route
    ```

    `client` can no longer reach `web`:

    ```sh fails
    kubectl exec client -- curl -sS -m 2 http://$WEB
    ```

    Kubernetes does not notice, and all nodes are still `Ready`. node-2 still knows both
    blocks, but does not help: all nodes are in one autonomous system, in which a router
    does not pass on what it learned from another.

    ```sh
    kubectl get nodes
    podwire exec node-2 -- ip route
    ```
  checks:
  - goal: node-0 has no route to node-1's block.
    node: node-0
    run: |
      if ip route | grep -qF 'via 172.17.4.202 '; then echo "the route exists" >&2; exit 1; fi
  - goal: node-2 still has its route to node-1's block.
    node: node-2
    run: |
      ip route | grep -qF 'via 172.17.4.202 ' || { echo "the route is gone" >&2; exit 1; }
- title: Bring the session back
  text: |
    Restore the connection between the pods, without adding a route yourself. Watch the
    session's state, and the route that returns with it:

    ```sh
    podwire exec node-1 -- birdc show protocols
    podwire exec node-0 -- ip route
    ```
  checks:
  - goal: The session between node-0 and node-1 is established.
    node: node-0
    run: birdc show protocols Mesh_172_17_4_202
    output: Established
  - goal: client gets the page of web.
    pod: client
    backend: web
    run: curl -sS -m 2 http://$BACKEND/?$TOKEN
  hints:
  - The opposite of `birdc disable` is `birdc enable`. Run it on the node that ended the session.
  solution: podwire exec node-1 -- birdc enable Mesh_172_17_4_201
- title: Remove the tunnel
  text: |
    These nodes share one Ethernet segment, so no router between them needs to know the
    pods' addresses, and the tunnel is unnecessary. In the mode `CrossSubnet`, Calico uses
    it only for nodes in other subnets:

    ```sh
    podwire calicoctl patch ippool default-ipv4-ippool \
      --patch '{"spec": {"ipipMode": "CrossSubnet"}}'
    ```

    After a moment, the same routes use `eth0` in place of `tunl0`, and the packets on the
    wire have only the pods' addresses:

    ```sh
    kubectl exec client -- ping -c 60 $WEB > /dev/null &
    podwire exec node-1 -- tcpdump -n -c 2 -i eth0 icmp
    podwire exec node-0 -- ip route
    ```
  checks:
  - goal: node-0 sends the packets for web without a tunnel, and web responds.
    node: node-0
    backend: web
    run: |
      ip route get $BACKEND | grep -qF 'via 172.17.4.202 dev eth0' ||
        { echo "the route does not lead directly to node-1" >&2; exit 1; }
      kubectl exec client -- curl -sS -m 2 http://$BACKEND/?$TOKEN
explanation: |
  Calico separates two jobs. BGP is the *control plane*: it tells each node where the
  blocks are. The kernel's routes, with or without IPIP, are the *data plane*: they carry
  the packets.

  When pods on different nodes cannot talk, look at `ip route` first. If a block is
  missing, examine the sessions and TCP port 179. If it is there, examine the path of the
  packets, and whether a firewall drops protocol 4. The lessons `bgp` and `uplink` let you
  practice this.
