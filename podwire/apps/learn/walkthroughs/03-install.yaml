title: Install a pod network
scenario: |
  Kubernetes does not include a network for pods. This cluster has two nodes and is in
  the state that `kubeadm init` and `kubeadm join` leave behind. Find out what it lacks,
  install flannel, and follow the result from a lease to a packet.

  `podwire exec NODE -- COMMAND` runs a command on a node, as `ssh` would.
cluster: {nodes: 2, installNetwork: false, rbac: true}
setup:
- kubectl: -n kube-system rollout status daemonset kube-proxy --timeout=100s
settle: 20s
steps:
- title: The nodes are not ready
  text: |
    Both nodes have joined the cluster, but are `NotReady`. Each node's kubelet reports
    the reason in the condition `Ready`:

    ```sh
    kubectl get nodes
    kubectl describe node node-0 | grep KubeletNotReady
    ```

    To connect a pod, the container runtime calls a *CNI plugin*. A file in
    `/etc/cni/net.d` tells it which one, and that directory is empty:

    ```sh
    podwire exec node-0 -- ls -la /etc/cni/net.d
    ```

    A node that is not ready has a *taint*, which keeps new pods away. So CoreDNS, the
    cluster's DNS server, is `Pending`:

    ```sh
    kubectl describe node node-0 | grep Taints
    kubectl -n kube-system get pods -o wide
    ```

    kube-proxy runs nevertheless. It tolerates the taint, and it needs no plugin, because
    it uses the node's own network and address (`hostNetwork`).

    Which taint is it? Record its key, without the part from `:` on, with
    `kubectl annotate --overwrite node node-0 taint=KEY`.
  checks:
  - goal: The annotation taint of node-0 names the taint that keeps CoreDNS Pending.
    node: node-0
    run: |
      key=$(kubectl get node node-0 -o jsonpath='{.metadata.annotations.taint}')
      [ -n "$key" ] || { echo "node-0 has no annotation taint" >&2; exit 1; }
      [ "$key" = node.kubernetes.io/not-ready ] ||
        { echo "$key is not the key of that taint" >&2; exit 1; }
  hints:
  - |
    The line `Taints` shows it as `KEY:EFFECT`.
  solution: |
    KEY=$(kubectl get node node-0 -o jsonpath='{.spec.taints[0].key}')
    kubectl annotate --overwrite node node-0 taint=$KEY
- title: Apply flannel's manifest
  text: |
    The range of the pods' addresses was chosen when the cluster was created, with
    kubeadm's `--pod-network-cidr`. kube-proxy's configuration has it:

    ```sh
    kubectl -n kube-system get configmap kube-proxy -o yaml | grep clusterCIDR
    ```

    The control plane has already given each node one /24 of it, the Node's `podCIDR`:

    ```sh
    kubectl describe nodes | grep PodCIDR:
    ```

    The first part of the manifest configures flannel. `Network` must contain the range,
    and `Backend` selects how packets travel between nodes:

    ```sh
    kubectl apply -f - <<EOF
    apiVersion: v1
    kind: Namespace
    metadata: {name: kube-flannel}
    ---
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: kube-flannel-cfg, namespace: kube-flannel}
    data:
      net-conf.json: '{"Network": "10.244.0.0/16", "Backend": {"Type": "vxlan"}}'
    EOF
    ```

    The second part is a DaemonSet, which runs flannel's daemon, flanneld, on every node.
    Like kube-proxy, it can start before there is a pod network:

    ```sh
    kubectl apply -f - <<EOF
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: kube-flannel-ds, namespace: kube-flannel}
    spec:
      selector: {matchLabels: {app: flannel}}
      template:
        metadata: {labels: {app: flannel}}
        spec:
          hostNetwork: true
          tolerations: [{operator: Exists}]
          containers:
          - name: kube-flannel
            image: ghcr.io/flannel-io/flannel:v0.28.9
            command: [/opt/bin/flanneld, --ip-masq, --kube-subnet-mgr]
            volumeMounts: [{name: settings, mountPath: /etc/kube-flannel}]
          volumes: [{name: settings, configMap: {name: kube-flannel-cfg}}]
    EOF
    ```

    The manifest for a real cluster also has permissions for flanneld, and init containers
    that copy the CNI plugin and its file to the node. Here, Podwire does that part. When
    the file appears, the node becomes ready, and CoreDNS starts:

    ```sh
    kubectl wait --for=condition=Ready nodes --all
    podwire exec node-0 -- cat /etc/cni/net.d/10-flannel.conflist
    kubectl get pods --all-namespaces -o wide
    ```
  checks:
  - goal: Both nodes are ready.
    kubectl: wait --for=condition=Ready nodes --all --timeout=2s
  - goal: flanneld runs on both nodes.
    node: node-0
    run: |
      ready=$(kubectl -n kube-flannel get daemonset kube-flannel-ds -o jsonpath='{.status.numberReady}')
      [ "$ready" = 2 ] || { echo "${ready:-0} of flannel's 2 pods are ready" >&2; exit 1; }
  - goal: CoreDNS is ready.
    kubectl: -n kube-system wait --for=condition=Available deployment coredns --timeout=2s
  hints:
  - |
    If flannel's pods keep restarting, their log says why:

    ```sh
    kubectl -n kube-flannel get pods
    kubectl -n kube-flannel logs daemonset/kube-flannel-ds
    ```
  - |
    With `failed to acquire lease`, `Network` does not contain the cluster's range. flanneld
    reads the ConfigMap only when it starts, so apply the first part again with
    10.244.0.0/16, and then replace the pods:

    ```sh
    kubectl -n kube-flannel delete pods --all
    ```
- title: Each node takes a lease
  text: |
    With `--kube-subnet-mgr`, each flanneld takes its Node's `podCIDR`. It writes that
    subnet to a file, from which the CNI plugin learns which addresses it may assign:

    ```sh
    podwire exec node-0 -- cat /run/flannel/subnet.env
    ```

    It also publishes the subnet and its address, its *lease*, for the other nodes. This
    cluster keeps the leases in etcd; with that option, a real flanneld keeps them only in
    the Nodes' annotations.

    ```sh
    podwire exec node-0 -- etcdctl --endpoints=http://172.17.4.51:2379 \
      get --prefix /coreos.com/network/subnets
    ```

    Which subnet has node-1 leased? Record it in the form `10.244.N.0/24`, with
    `kubectl annotate --overwrite node node-1 subnet=SUBNET`.
  checks:
  - goal: The annotation subnet of node-1 names the subnet of its lease.
    node: node-1
    run: |
      subnet=$(kubectl get node node-1 -o jsonpath='{.metadata.annotations.subnet}')
      [ -n "$subnet" ] || { echo "node-1 has no annotation subnet" >&2; exit 1; }
      key=/coreos.com/network/subnets/$(echo "$subnet" | tr / -)
      etcdctl --endpoints=http://172.17.4.51:2379 get "$key" | grep -qF '"172.17.4.202"' ||
        { echo "node-1 has no lease for $subnet" >&2; exit 1; }
  hints:
  - |
    A lease's key ends with the subnet, with `-` in place of `/`. Its `PublicIP` is the
    `INTERNAL-IP` of its node:

    ```sh
    kubectl get nodes -o wide
    ```
  solution: |
    SUBNET=$(podwire exec node-1 -- sed -n 's|^FLANNEL_SUBNET=\(.*\)1/24|\10/24|p' /run/flannel/subnet.env)
    kubectl annotate --overwrite node node-1 subnet=$SUBNET
- title: A lease becomes a route
  text: |
    Every flanneld watches the leases. For each other node, it adds a route into
    `flannel.1`, its end of the VXLAN tunnel, and an entry in each of two more tables:

    ```sh
    podwire exec node-0 -- ip route show dev flannel.1
    podwire exec node-0 -- ip neigh show dev flannel.1
    podwire exec node-0 -- bridge fdb show dev flannel.1
    ```

    | Table | Maps | To |
    |---|---|---|
    | Routes | The lease's subnet | A next hop |
    | Neighbors | The next hop | The lease's `VtepMAC` |
    | Forwarding database | That MAC address | The lease's `PublicIP` |

    To which MAC address does node-0 send the packets for node-1's pods? Record it with
    `kubectl annotate --overwrite node node-1 vtep=MAC`.
  checks:
  - goal: The annotation vtep of node-1 names the MAC address to which node-0's route leads.
    node: node-0
    run: |
      mac=$(kubectl get node node-1 -o jsonpath='{.metadata.annotations.vtep}')
      [ -n "$mac" ] || { echo "node-1 has no annotation vtep" >&2; exit 1; }
      hop=$(ip route show dev flannel.1 | awk '$2 == "via" {print $3}')
      [ -n "$hop" ] || { echo "node-0 has no route through flannel.1" >&2; exit 1; }
      ip neigh show dev flannel.1 | grep -qF "$hop lladdr $mac " ||
        { echo "$mac is not the MAC address of the route's next hop" >&2; exit 1; }
  hints:
  - |
    The next hop follows `via`, and its MAC address follows `lladdr`. It belongs to the
    other end of the tunnel:

    ```sh
    podwire exec node-1 -- ip link show flannel.1
    ```
  solution: |
    MAC=$(podwire exec node-1 -- cat /sys/class/net/flannel.1/address)
    kubectl annotate --overwrite node node-1 vtep=$MAC
- title: Send a packet
  text: |
    Start `client` on node-0 and `web` on node-1. Each gets an address from the lease of
    its node:

    ```sh
    kubectl run client --image=nicolaka/netshoot \
      --overrides='{"spec": {"nodeName": "node-0"}}' -- sleep infinity
    kubectl run web --image=nginx --overrides='{"spec": {"nodeName": "node-1"}}'
    kubectl wait --for=condition=Ready pod client web
    kubectl get pods -o wide
    ```

    Ping `web` in the background, and capture two packets between the nodes. Each takes
    two lines: the outer header has the nodes' addresses, and the inner one the pods'.

    ```sh
    WEB=$(kubectl get pod web -o jsonpath='{.status.podIP}')
    kubectl exec client -- ping -c 60 $WEB > /dev/null &
    podwire exec node-1 -- tcpdump -n -c 2 -i eth0 udp port 8472
    ```

    A trace shows where the packet meets the route and the tunnel:

    ```sh
    podwire trace client web:80
    ```
  checks:
  - goal: client runs on node-0, and web on node-1.
    kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName} {.items[*].status.phase}'
    output: node-0 node-1 Running Running
  - goal: client gets the page of web.
    pod: client
    backend: web
    run: curl -sS -m 2 http://$BACKEND/?$TOKEN
  hints:
  - |
    A pod cannot move. If one is on the wrong node, delete it with `kubectl delete pod NAME`,
    and create it again.
explanation: |
  Installing a pod network sets off a chain, and each link has its own symptom:

  | Link | If it is missing |
  |---|---|
  | A file in `/etc/cni/net.d` | The node is `NotReady`, and pods are `Pending`. |
  | A lease | flanneld keeps restarting, and pods get no address. |
  | A route to each other node's subnet | Pods on different nodes cannot reach each other. |
  | A path for the tunnel's UDP packets | The same, although the routes exist. |

  So ready nodes do not prove that a new network works. To test it, send a packet between
  pods on different nodes. The lesson `overlay` has a cluster that fails this test.
