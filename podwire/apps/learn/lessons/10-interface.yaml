title: The overlay uses the wrong interface
scenario: |
  The nodes are virtual machines with two interfaces. Since flannel's manifest was applied
  again during an upgrade, `client` on node-0 cannot reach `web` on node-1. Both nodes are
  Ready, and flannel's pods are running.
concept: |
  flannel sends pod traffic through a VXLAN tunnel between the nodes. Each node picks one
  interface, and publishes that interface's address as its end of the tunnel. Unless it is
  configured, flannel picks the interface of the default route.
question: Where do the tunnel's packets go? Make flannel use the network between the nodes.
look: |
  kubectl exec client -- curl -sS -m 2 http://10.3.0.80
  podwire exec node-0 -- ip addr
  podwire exec node-0 -- ip route
cluster:
  nodes: 2
  network: {type: flannel, networkPolicies: true}
  systemPods: true
  rbac: true
  routers: [nat-0, nat-1]
  links:
  - {ends: [node-0, nat-0], cidr: 10.0.2.0/24}
  - {ends: [node-1, nat-1], cidr: 10.0.3.0/24}
  - {ends: [node-0, node-1], cidr: 192.168.56.0/24}
setup:
- kubectl: -n kube-flannel set env ds/kube-flannel-ds FLANNELD_IFACE=eth1
- kubectl: -n kube-flannel rollout status ds/kube-flannel-ds --timeout=100s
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
- kubectl: -n kube-flannel set env ds/kube-flannel-ds FLANNELD_IFACE-
- kubectl: -n kube-flannel rollout status ds/kube-flannel-ds --timeout=100s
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
- goal: The tunnel ends on the network between the nodes.
  node: node-0
  run: |
    bridge fdb show dev flannel.1 | grep -q 'dst 192.168.56.' ||
      { echo "node-0 sends the tunnel's packets elsewhere" >&2; exit 1; }
- goal: flannel publishes these ends itself, so the repair survives its restart.
  node: node-0
  run: |
    logs=$(for pod in $(kubectl -n kube-flannel get pods -o name); do
      kubectl -n kube-flannel logs $pod
    done)
    for end in 192.168.56.11 192.168.56.12; do
      echo "$logs" | grep -q "current node ($end)" ||
        { echo "flannel has chosen another address on a node" >&2; exit 1; }
    done
- goal: client still runs on node-0, and web on node-1.
  kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName}'
  output: node-0 node-1
settle: 30s
hints:
- |
  Find the two ends of the tunnel. Can node-0 ping the other end? Which of node-1's
  addresses can it ping?

  ```sh
  podwire exec node-0 -- ip -d link show flannel.1
  podwire exec node-0 -- bridge fdb show dev flannel.1
  podwire exec node-1 -- ip addr
  ```
- |
  flannel logs the interface that it has chosen.

  ```sh
  kubectl -n kube-flannel logs ds/kube-flannel-ds
  ```
- |
  flanneld takes the interface from its option `--iface`, or from the environment variable
  `FLANNELD_IFACE`. `kubectl set env` changes the DaemonSet and restarts its pods.

  ```sh
  kubectl -n kube-flannel get ds kube-flannel-ds -o yaml
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client 10.3.0.80:80
  podwire diagnose
  ```
solution:
- kubectl: -n kube-flannel set env ds/kube-flannel-ds FLANNELD_IFACE=eth1
- kubectl: -n kube-flannel rollout status ds/kube-flannel-ds --timeout=100s
  optional: It only waits for the new pods.
shortcuts:
# Routes for the two pods bypass the tunnel.
- - node: node-0
    run: ip route add $(kubectl get pod web -o jsonpath='{.status.podIP}') via 192.168.56.12
  - node: node-1
    run: ip route add $(kubectl get pod client -o jsonpath='{.status.podIP}') via 192.168.56.11
# The tunnel's ends are changed by hand.
- - node: node-0
    run: |
      mac=$(bridge fdb show dev flannel.1 | cut -d' ' -f1)
      bridge fdb replace $mac dev flannel.1 dst 192.168.56.12
  - node: node-1
    run: |
      mac=$(bridge fdb show dev flannel.1 | cut -d' ' -f1)
      bridge fdb replace $mac dev flannel.1 dst 192.168.56.11
explanation: |
  The upgrade replaced the DaemonSet with the stock one, which names no interface. flannel
  fell back to `eth0`, which has the default route but leads only to each machine's NAT
  router. The nodes stayed Ready, because the API server is reached on another path.

  This is the usual failure of a cluster on Vagrant or VirtualBox, and of servers with a
  separate storage network. Calico has the same choice, in `IP_AUTODETECTION_METHOD`. Keep
  the setting in the manifest that you apply, so that an upgrade does not remove it.
