title: From a pod to a Service, with flannel
scenario: |
  Follow a request through a working cluster: out of a pod, across a bridge, through
  flannel's tunnel, and on to a Service's address and name.

  The cluster has two nodes and none of your pods yet. `podwire exec NODE -- COMMAND`
  runs a command on a node, as `ssh` would.
cluster: {nodes: 2, network: {networkPolicies: true}, rbac: true}
setup:
- kubectl: -n kube-system rollout status deployment coredns --timeout=100s
settle: 10s
steps:
- title: Each node leases a subnet
  text: |
    Every pod needs an address that is unique in the cluster. flannel divides one large
    range, 10.2.0.0/16, and each node takes a /24 of it. The node records that claim,
    its *lease*, in etcd:

    ```sh
    podwire exec node-0 -- etcdctl --endpoints=http://172.17.4.51:2379 \
      get --prefix /coreos.com/network/subnets
    ```

    There is one key for each subnet. Its value tells the other nodes where to send
    packets for it: `PublicIP` is the node's address, and `VtepMAC` is the MAC address of
    its end of the tunnel.

    flannel also writes the subnet to a file, for the CNI plugin that connects new pods:

    ```sh
    podwire exec node-1 -- cat /run/flannel/subnet.env
    ```
- title: Start a pod on each node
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

    When they are ready, compare their addresses with the leases. Each is in the subnet
    of the pod's node.

    ```sh
    kubectl wait --for=condition=Ready pod client web
    kubectl get pods -o wide
    ```
  checks:
  - goal: client runs on node-0, and web on node-1.
    kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName} {.items[*].status.phase}'
    output: node-0 node-1 Running Running
- title: Find the other end of a pod's cable
  text: |
    A pod has its own network namespace, with its own interfaces and routes. Its `eth0`
    is one end of a *veth pair*, a virtual cable:

    ```sh
    kubectl exec client -- ip addr show eth0
    ```

    The number after `eth0@if` is the index of the other end, which is on the node. There
    it is a port of the bridge `cni0`, a switch for all pods of that node. Each of these
    lines begins with a port's index:

    ```sh
    podwire exec node-0 -- bridge link
    ```

    Which port leads to `client`? Record its name, without the part from `@` on, with
    `kubectl annotate --overwrite pod client veth=NAME`.
  checks:
  - goal: The annotation veth of client names its port on cni0.
    node: node-0
    run: |
      name=$(kubectl get pod client -o jsonpath='{.metadata.annotations.veth}')
      [ -n "$name" ] || { echo "client has no annotation veth" >&2; exit 1; }
      index=$(kubectl exec client -- cat /sys/class/net/eth0/iflink)
      bridge link | grep -qF "$index: $name@" || { echo "$name is not client's port" >&2; exit 1; }
  hints:
  - |
    If the pod shows `eth0@if9`, look for the line that begins with `9:`. The name begins
    with `veth`. A port with another index belongs to another pod, such as the DNS server.
  solution: |
    INDEX=$(kubectl exec client -- cat /sys/class/net/eth0/iflink)
    PORT=$(podwire exec node-0 -- bridge link | grep "^$INDEX:" | grep -o 'veth[0-9a-f]*')
    kubectl annotate --overwrite pod client veth=$PORT
- title: The node is a router
  text: |
    A pod sends everything outside its own subnet to the first address of that subnet,
    which belongs to `cni0`. From there on, the node's routes apply:

    ```sh
    kubectl exec client -- ip route
    podwire exec node-0 -- ip route
    ```

    | Destination | Device | Meaning |
    |---|---|---|
    | node-0's subnet | `cni0` | The pod is on this bridge. |
    | node-1's subnet | `flannel.1` | Use the tunnel. flannel added this route for node-1's lease. |

    A packet to `web` therefore passes two routers: node-0, and then node-1, which
    responds from the address of its `flannel.1`.

    ```sh
    WEB=$(kubectl get pod web -o jsonpath='{.status.podIP}')
    kubectl exec client -- traceroute -n $WEB
    ```
- title: Watch VXLAN on the wire
  text: |
    The network between the nodes has no routes for pods, so `flannel.1` puts each frame
    into a UDP packet from node to node. Two tables, both filled from the lease, map the
    route's next hop to a MAC address, and that to node-1's address:

    ```sh
    podwire exec node-0 -- ip neigh show dev flannel.1
    podwire exec node-0 -- bridge fdb show dev flannel.1
    ```

    Ping `web` in the background for a minute, and capture two packets on node-1:

    ```sh
    WEB=$(kubectl get pod web -o jsonpath='{.status.podIP}')
    kubectl exec client -- ping -c 60 $WEB > /dev/null &
    podwire exec node-1 -- tcpdump -n -c 2 -i eth0 udp port 8472
    ```

    Each packet takes two lines: the outer one has the nodes' addresses, and the inner one
    the pods'. The extra headers need 50 bytes, so a pod's MTU is 1450 instead of 1500.
    With 28 bytes of IP and ICMP headers, a ping with 1423 bytes of data is one byte too
    long:

    ```sh fails
    kubectl exec client -- ping -c 1 -M do -s 1423 $WEB
    ```
- title: Give web a stable address
  text: |
    A pod that is replaced gets a new address. A Service keeps one, its *ClusterIP*, and
    selects its pods by their labels:

    ```sh
    kubectl expose pod web --port=80
    kubectl get service web
    ```

    The address is outside 10.2.0.0/16, and no interface has it. Check this step to see
    that it works nevertheless; the next one shows how.
  checks:
  - goal: client gets the page of web from the Service's address.
    backend: web
    kubectl: |
      get service web > /dev/null
      address=$(kubectl get service web -o jsonpath='{.spec.clusterIP}')
      kubectl exec client -- curl -sS -m 2 http://$address/?$TOKEN
- title: A ClusterIP is a set of iptables rules
  text: |
    kube-proxy writes rules for each Service on every node:

    ```sh
    podwire exec node-0 -- iptables -t nat -S | grep default/web
    ```

    | Chain | Job |
    |---|---|
    | `KUBE-SERVICES` | Matches the ClusterIP and the port. |
    | `KUBE-SVC-…` | Chooses a pod. |
    | `KUBE-SEP-…` | Replaces the destination with that pod's address (`DNAT`). |

    This happens on the client's node, before the packet is routed. The kernel remembers
    the choice for each connection, to translate the replies back. In an entry, the first
    `dst` is the ClusterIP, and the second `src` is the pod:

    ```sh
    SERVICE=$(kubectl get service web -o jsonpath='{.spec.clusterIP}')
    kubectl exec client -- curl -sS -m 2 -o /dev/null http://$SERVICE
    podwire exec node-0 -- conntrack -L -p tcp --dport 80
    ```

    Now start a second nginx pod that the Service selects. Then list the rules again: the
    first pod in `KUBE-SVC-…` has a probability of 0.5, and the other gets the rest.
  checks:
  - goal: node-0 divides the connections to the Service web among several pods.
    node: node-0
    run: |
      iptables -t nat -S | grep default/web | grep -q probability ||
        { echo "the rules do not choose between pods" >&2; exit 1; }
  hints:
  - |
    The Service selects every ready pod with the labels in the column `SELECTOR`:

    ```sh
    kubectl get service web -o wide
    ```
  - '`kubectl run` creates a pod, and its option `--labels` sets the labels.'
  solution: kubectl run web-2 --image=nginx --labels=app=web
- title: Names lead to Services
  text: |
    A pod's DNS server, 10.3.0.10, is itself a ClusterIP. The search list completes a
    short name, so `web` becomes `web.default.svc.cluster.local`:

    ```sh
    kubectl exec client -- cat /etc/resolv.conf
    kubectl exec client -- dig +search +noall +answer web
    ```

    The answer is the ClusterIP. Podwire can show the whole path, from the lookup to the
    reply:

    ```sh
    podwire trace client web:80
    ```

    A *headless* Service has no ClusterIP and no rules. Its name resolves to the addresses
    of its pods, and the client chooses one. Create one that is called `web-pods`, for the
    same pods, and look it up.
  checks:
  - goal: The name web-pods resolves to the address of the pod web.
    pod: client
    backend: web
    run: |
      dig +short web-pods.default.svc.cluster.local | grep -qxF $BACKEND ||
        { echo "the answer does not have web's address, $BACKEND" >&2; exit 1; }
      curl -sS -m 2 http://$BACKEND/?$TOKEN
  hints:
  - |
    Use `kubectl expose` again, with `--name` and `--cluster-ip=None`. The DNS server caches
    its answers for some seconds, also the answer that a name does not exist.
  solution: kubectl expose pod web --name=web-pods --port=80 --cluster-ip=None
explanation: |
  A request to `http://web` uses four mechanisms, and each can fail by itself:

  1. DNS turns the name into a ClusterIP.
  2. iptables on the client's node turns the ClusterIP into a pod's address.
  3. A route selects the bridge or the tunnel.
  4. VXLAN carries the packet to the other node.

  When a request fails, test them from the bottom up: a pod's address, then the
  ClusterIP, then the name. The lessons `overlay`, `services` and `dns` each break one.
