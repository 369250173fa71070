title: One node opens no new connections
scenario: |
  A performance tuning script ran on node-1. Established connections there still work, but
  new ones from the pod `client` time out. The same request from node-0 succeeds.
concept: |
  When kube-proxy's rules rewrite a connection's first packet, the kernel records the
  translation in its connection tracking table, conntrack. It needs that entry to
  translate the replies and all later packets. Every flow through the node gets one,
  even a DNS query, and entries remain for a while after the flow ends.
question: What drops the new connections? Repair it so that many can be open together.
look: |
  kubectl get pods -o wide
  kubectl exec client -- curl -sS -m 2 http://10.3.0.80
  podwire exec node-0 -- curl -sS -m 2 http://10.3.0.80
  podwire exec node-1 -- conntrack -L
cluster: {nodes: 2, network: {networkPolicies: true}, rbac: true}
setup:
- apply: |
    apiVersion: v1
    kind: Pod
    metadata: {name: client, labels: {app: client}}
    spec:
      nodeName: node-1
      containers: [{name: main, image: nicolaka/netshoot, command: [sleep, infinity]}]
    ---
    apiVersion: v1
    kind: Pod
    metadata: {name: web, labels: {app: web}}
    spec:
      nodeName: node-0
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
- node: node-1
  run: sysctl -w net.netfilter.nf_conntrack_max=1
checks:
- goal: client gets the page of the Service web ten times in a row.
  pod: client
  backend: web
  run: for i in $(seq 10); do curl -fsS -m 2 -o /dev/null http://10.3.0.80/?$TOKEN; done
- goal: A new pod on node-1 reaches a new Service.
  probe: {node: node-1}
  backend: {node: node-0}
  run: curl -sS -m 2 http://$SERVICE/?$TOKEN
- goal: node-1 could have 1,000 connections open together.
  node: node-1
  run: |
    limit=$(sysctl -n net.netfilter.nf_conntrack_max)
    [ $limit -eq 0 ] || [ $limit -ge 1000 ] || { echo "it would drop some" >&2; exit 1; }
- goal: client still runs on node-1, and web on node-0.
  kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName}'
  output: node-1 node-0
hints:
- |
  The routes and the firewall are unchanged. When the kernel itself drops packets, it
  often logs or counts them:

  ```sh
  podwire exec node-1 -- dmesg
  podwire exec node-1 -- conntrack -S
  ```
- |
  Compare the number of entries with the limit, on both nodes:

  ```sh
  podwire exec node-1 -- conntrack -C
  podwire exec node-1 -- sysctl -a | grep nf_conntrack_max
  ```
- |
  Flushing the table helps only until it is full again. `sysctl -w NAME=VALUE` changes a
  kernel parameter.
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client 10.3.0.80:80
  podwire diagnose
  ```
solution:
- node: node-1
  run: sysctl -w net.netfilter.nf_conntrack_max=131072
shortcuts:
# The table is emptied once.
- - node: node-1
    run: conntrack -F
# The limit is just enough for the checks.
- - node: node-1
    run: sysctl -w net.netfilter.nf_conntrack_max=900
# client moves to the healthy node.
- - kubectl: delete pod client --now
  - apply: |
      apiVersion: v1
      kind: Pod
      metadata: {name: client, labels: {app: client}}
      spec: {nodeName: node-0, containers: [{name: main, image: nicolaka/netshoot, command: [sleep, infinity]}]}
# kube-proxy sets the limit when it starts, as on a real node.
validTricks: [restart]
explanation: |
  The script set `nf_conntrack_max` to 1, as if it were a switch. It is the size of the
  table. When the table is full, the kernel drops the first packet of each new connection,
  while connections that have an entry continue. Restarting kube-proxy also repairs it,
  because kube-proxy sets the limit when it starts.

  On a real cluster, the limit is 131072 or more, and load fills the table: many short
  connections or DNS queries. Timeouts then come and go on the busiest nodes, and `dmesg`
  shows `nf_conntrack: table full, dropping packet`. Monitor `nf_conntrack_count`, raise
  kube-proxy's `conntrack.maxPerCore`, and make clients reuse their connections.
