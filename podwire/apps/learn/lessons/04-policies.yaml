title: A NetworkPolicy locks out the wrong pod
scenario: |
  Only the pod `client` may use the Service `web`, so your team wrote a NetworkPolicy. It
  passed the review, and it does keep the pod `intruder` out. It also keeps `client` out.
concept: |
  A pod accepts all traffic until a NetworkPolicy selects it. From then on, it accepts
  only what a rule of some policy allows, and a rule matches only if both the source
  and the port match. The pod network enforces this: Calico writes iptables rules for
  each pod's interface. They drop packets silently, so clients see a timeout.
question: Why does the rule not match? Let `client` in, and keep all others out.
look: |
  kubectl exec client -- curl -sS -m 2 http://web:8080
  kubectl describe networkpolicy protect-web
  kubectl get pods -o wide --show-labels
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
    metadata: {name: intruder, labels: {app: intruder}}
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
      ports: [{port: 8080, targetPort: 80}]
    ---
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: protect-web}
    spec:
      podSelector: {matchLabels: {app: web}}
      ingress:
      - from: [{podSelector: {matchLabels: {app: client}}}]
        ports: [{port: 80}]
- kubectl: wait --for=condition=Ready pod --all --timeout=100s
fault:
- kubectl: >-
    patch networkpolicy protect-web --type=json
    -p '[{"op":"replace","path":"/spec/ingress/0/ports/0/port","value":8080}]'
checks:
- goal: client gets the page at http://web:8080.
  pod: client
  backend: web
  run: curl -sS -m 2 http://web:8080/?$TOKEN
  output: Welcome to nginx
- goal: So does a new pod with client's labels.
  probe: {node: node-1, like: client}
  backend: web
  run: curl -sS -m 2 http://web:8080/?$TOKEN
- goal: Connections from intruder to web are still dropped.
  pod: intruder
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
- goal: So are those from a new pod with intruder's original label.
  probe: {node: node-0, labels: {app: intruder}}
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
- goal: So are those from any other pod on node-0.
  probe: {node: node-0}
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
- goal: So are those from a pod on node-1 that has no app label.
  probe: {node: node-1, labels: {app: ""}}
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
- goal: So are those from any other pod on node-1.
  probe: {node: node-1}
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
- goal: So are those from a pod in kube-system.
  probe: {node: node-0, namespace: kube-system}
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
- goal: So are those from a pod with client's labels in another namespace.
  probe: {node: node-0, namespace: $FRESH, like: client}
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
- goal: So are those from other nodes, so web itself is protected.
  node: node-0
  backend: web
  run: curl -sS -m 2 http://10.3.0.80:8080/?$TOKEN
  exitCode: 28
# A closed port refuses the connection, so only a policy causes a timeout.
- goal: Other pods cannot reach web's other ports either.
  probe: {node: node-0}
  backend: web
  run: |
    open=$(
      for port in 1 22 79 81 443 1024 8080 9090 30000 65535; do
        { curl -s -m 1 http://$BACKEND:$port/?$TOKEN || [ $? = 28 ] || echo TCP $port; } &
      done
      for port in 53 80 8080; do
        { dig +time=1 +tries=1 -p $port @$BACKEND 2>&1 | grep -q 'timed out' || echo UDP $port; } &
      done
      wait
    )
    [ -z "$open" ] || { echo "$(echo "$open" | sort | head -1) is not dropped" >&2; exit 1; }
    exit 28
  exitCode: 28
- goal: The pods that web rejects still reach pods in other namespaces.
  probe: {node: node-0}
  backend: {node: node-1, namespace: $FRESH}
  run: curl -sS -m 2 http://$BACKEND/?$TOKEN
- goal: intruder still reaches other pods, so it is web that rejects it.
  pod: intruder
  backend: {node: node-1}
  run: curl -sS -m 2 http://$BACKEND/?$TOKEN
hints:
- |
  Check the policy's three parts against the facts: the pods that it selects, the
  source that it allows, and the port.

  ```sh
  kubectl get networkpolicy protect-web -o yaml
  kubectl describe service web
  ```
- |
  Policies see packets, not Services. Repeat the request, and see how node-0 rewrote it
  before it reached `web`. The second half of an entry is the expected reply.

  ```sh
  podwire exec node-0 -- conntrack -L -d 10.3.0.80
  ```
- |
  Compare that packet with the rule that Calico made from the policy:

  ```sh
  podwire exec node-1 -- iptables-save -t filter | grep cali-pi-
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client web:8080
  podwire diagnose
  ```
solution:
- kubectl: >-
    patch networkpolicy protect-web --type=json
    -p '[{"op":"replace","path":"/spec/ingress/0/ports/0/port","value":80}]'
shortcuts:
# The policy admits all pods but one.
- - kubectl: >-
      patch networkpolicy protect-web --type=merge -p '{"spec":{"ingress":[{"from":[
      {"podSelector":{"matchExpressions":[{"key":"app","operator":"NotIn","values":["intruder"]}]}}
      ]}]}}'
# The policy admits all namespaces.
- - kubectl: >-
      patch networkpolicy protect-web --type=merge -p '{"spec":{"ingress":[{"from":[
      {"podSelector":{"matchLabels":{"app":"client"}},"namespaceSelector":{}}
      ]}]}}'
# The policy admits the whole namespace, and another one silences the other pods.
- - kubectl: >-
      patch networkpolicy protect-web --type=merge
      -p '{"spec":{"ingress":[{"from":[{"podSelector":{}}]}]}}'
  - apply: |
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: silence}
      spec:
        podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [client, web]}]}
        policyTypes: [Egress]
# The policy admits intruder's label, which intruder no longer has.
- - kubectl: >-
      patch networkpolicy protect-web --type=merge -p '{"spec":{"ingress":[{"from":[
      {"podSelector":{"matchExpressions":[{"key":"app","operator":"In","values":["client","intruder"]}]}}
      ]}]}}'
  - kubectl: label pod intruder app=other --overwrite
# The policy admits client's current address.
- - node: node-0
    run: |
      client=$(kubectl get pod client -o jsonpath='{.status.podIP}')
      kubectl patch networkpolicy protect-web --type=merge \
        -p '{"spec":{"ingress":[{"from":[{"ipBlock":{"cidr":"'$client'/32"}}]}]}}'
# The policy also admits the pods without an app label.
- - kubectl: >-
      patch networkpolicy protect-web --type=merge -p '{"spec":{"ingress":[{"from":[
      {"podSelector":{"matchLabels":{"app":"client"}}},
      {"podSelector":{"matchExpressions":[{"key":"app","operator":"DoesNotExist"}]}}
      ]}]}}'
# The policy also admits kube-system.
- - kubectl: >-
      patch networkpolicy protect-web --type=merge -p '{"spec":{"ingress":[{"from":[
      {"podSelector":{"matchLabels":{"app":"client"}}},
      {"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"kube-system"}}}
      ]}]}}'
# The policy admits intruder, and another one silences it.
- - kubectl: >-
      patch networkpolicy protect-web --type=json -p '[{"op":"remove","path":"/spec/ingress/0/ports"}]'
  - kubectl: label pod intruder app=client muted=yes --overwrite
  - apply: |
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: silence}
      spec:
        podSelector: {matchLabels: {muted: "yes"}}
        policyTypes: [Egress]
# The policy admits client, and everyone on all ports but 80.
- - kubectl: >-
      patch networkpolicy protect-web --type=merge -p '{"spec":{"ingress":[
      {"from":[{"podSelector":{"matchLabels":{"app":"client"}}}]},
      {"ports":[{"port":1,"endPort":79},{"port":81,"endPort":65535}]}
      ]}}'
# Nothing protects web.
- - kubectl: delete networkpolicy protect-web
explanation: |
  The policy allowed port 8080, the Service's port. kube-proxy rewrites the destination
  to the pod's address and port 80 before any policy sees the packet, so the rule never
  matched. Policies always name the pod's port.

  Real clusters behave the same way, and for the same reason an `ipBlock` with a ClusterIP
  does not match. Deleting a policy shows whether it is the cause, but also removes the
  protection: after every change, test one client that must pass and one that must not.
