title: Addresses work, names do not
scenario: |
  Someone started to adapt the cluster to the company's naming rules and went on vacation.
  Since then, `client` reaches the Service `web` by its address, but not by name.
concept: |
  The kubelet writes each pod's `/etc/resolv.conf`: the address of the Service `kube-dns`,
  and search domains that expand `web` to `web.default.svc.cluster.local`. Behind that
  Service, CoreDNS pods answer from the API server's list of Services. Their configuration
  is the Corefile, in a ConfigMap in the namespace `kube-system`.
question: Which part of a lookup fails? Repair it for all pods, not only for `client`.
look: |
  kubectl exec client -- curl -sS -m 2 http://web
  kubectl exec client -- curl -sS -m 2 http://10.3.0.80
  kubectl exec client -- cat /etc/resolv.conf
  kubectl -n kube-system get pods,services,configmaps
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
fault:
- kubectl: >-
    -n kube-system get configmap coredns -o yaml
    | sed 's/kubernetes cluster.local/kubernetes corp.local/' | kubectl replace -f -
- kubectl: -n kube-system rollout restart deployment coredns
- kubectl: -n kube-system rollout status deployment coredns
# A restart writes the time in seconds, so another one in the same second would have no effect.
- node: node-0
  run: |
    last=$(kubectl -n kube-system get deployment coredns -o yaml | grep restartedAt)
    while echo "$last" | grep -q "$(date -u +%Y-%m-%dT%H:%M:%S)"; do sleep 0.1; done
checks:
- goal: client gets the page at http://web.
  pod: client
  backend: web
  run: curl -sS -m 2 http://web/?$TOKEN
  output: Welcome to nginx
- goal: Cluster DNS resolves the standard names of other Services too.
  probe: {node: node-0}
  run: dig +short +time=2 +tries=1 @10.3.0.10 kubernetes.default.svc.cluster.local
  output: 10.3.0.1
- goal: A new pod finds a Service in a new namespace by its name.
  probe: {node: node-1}
  backend: {node: node-0, namespace: $FRESH}
  run: curl -sS -m 2 http://$SERVICE/?$TOKEN
settle: 10s
hints:
- |
  Ask the server directly. A timeout points to the network; a response with an error
  status points to the server.

  ```sh
  kubectl exec client -- dig web.default.svc.cluster.local
  ```
- |
  CoreDNS responds, but does not know the name. Which zones does it serve? Compare them
  with the search line of the pod's `resolv.conf`.

  ```sh
  kubectl -n kube-system get configmap coredns -o yaml
  ```
- |
  CoreDNS takes a minute or two to notice a changed Corefile, unless you restart it:

  ```sh
  kubectl -n kube-system edit configmap coredns
  kubectl -n kube-system rollout restart deployment coredns
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client web:80
  podwire diagnose
  ```
solution:
- kubectl: >-
    -n kube-system get configmap coredns -o yaml
    | sed 's/kubernetes corp.local/kubernetes cluster.local/' | kubectl replace -f -
- kubectl: -n kube-system rollout restart deployment coredns
- kubectl: -n kube-system rollout status deployment coredns
  optional: It only waits for the new pods.
shortcuts:
# Only client learns the name.
- - pod: client
    run: echo 10.3.0.80 web >> /etc/hosts
# Only client searches the other domain.
- - pod: client
    run: printf 'nameserver 10.3.0.10\nsearch default.svc.corp.local\n' > /etc/resolv.conf
# CoreDNS translates only the names of one namespace.
- - node: node-0
    run: |
      rule='rewrite name suffix .default.svc.cluster.local .default.svc.corp.local answer auto'
      kubectl -n kube-system get configmap coredns -o yaml |
        sed "s/^\( *\)errors$/&\n\1$rule/" | kubectl replace -f -
  - kubectl: -n kube-system rollout restart deployment coredns
  - kubectl: -n kube-system rollout status deployment coredns
explanation: |
  The Corefile made CoreDNS serve Services under `corp.local`, while the kubelets still
  told pods to search `cluster.local`. CoreDNS was healthy, but treated every name that
  pods asked for as an external one.

  On a real cluster, the domain is also set twice: in the Corefile, and as `clusterDomain`
  in each kubelet's configuration. To migrate, serve both zones. For any DNS problem, try
  the address first, then the full name with dig, then the short name.
