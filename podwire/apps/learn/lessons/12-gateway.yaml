title: A Gateway ignores a route
scenario: |
  The platform team tightened the permissions around its Gateway `edge`. Since then,
  `shop.example` responds with 404, although all pods are Ready. Your HTTPRoute `shop`
  sends `/pay` to the Service `pay` in the namespace `payments`, and all other paths to
  `web`.
concept: |
  Gateway API divides an entry point among its owners. A Gateway has listeners, and each
  decides which namespaces may attach routes. An HTTPRoute names its Gateway and its
  backends. A backend in another namespace needs a ReferenceGrant in that namespace.
  The API server accepts any reference; the controller reports in each object's status.
question: Serve both paths again, and permit no more than the route needs.
look: |
  kubectl get gateways,httproutes -A
  address=$(kubectl get gateway edge -n infra -o jsonpath='{.status.addresses[0].value}')
  kubectl exec client -- curl -sS -m 2 -H 'Host: shop.example' http://$address/
cluster: {nodes: 2, network: {networkPolicies: true}, rbac: true}
setup:
- apply: |
    apiVersion: v1
    kind: Namespace
    metadata: {name: infra}
    ---
    apiVersion: v1
    kind: Namespace
    metadata: {name: payments}
    ---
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
    ---
    apiVersion: v1
    kind: Service
    metadata: {name: web}
    spec: {selector: {app: web}, ports: [{port: 80}]}
    ---
    apiVersion: v1
    kind: Pod
    metadata: {name: pay, namespace: payments, labels: {app: pay}}
    spec:
      nodeName: node-1
      containers: [{name: main, image: nginx}]
    ---
    apiVersion: v1
    kind: Service
    metadata: {name: pay, namespace: payments}
    spec: {selector: {app: pay}, ports: [{port: 80}]}
    ---
    apiVersion: gateway.networking.k8s.io/v1
    kind: Gateway
    metadata: {name: edge, namespace: infra}
    spec:
      gatewayClassName: podwire
      listeners:
      - name: http
        protocol: HTTP
        port: 80
        allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {edge: allowed}}}}
    ---
    apiVersion: gateway.networking.k8s.io/v1
    kind: HTTPRoute
    metadata: {name: shop}
    spec:
      parentRefs: [{name: edge, namespace: infra}]
      hostnames: [shop.example]
      rules:
      - backendRefs: [{name: web, port: 80}]
      - matches: [{path: {type: PathPrefix, value: /pay}}]
        filters:
        - type: URLRewrite
          urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}
        backendRefs: [{name: pay, namespace: payments, port: 80}]
- kubectl: label namespace default edge=allowed
- &grant
  apply: |
    apiVersion: gateway.networking.k8s.io/v1beta1
    kind: ReferenceGrant
    metadata: {name: shop, namespace: payments}
    spec:
      from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: default}]
      to: [{group: "", kind: Service, name: pay}]
- kubectl: wait --for=condition=Ready pod --all --timeout=100s
fault:
- kubectl: delete referencegrant shop -n payments
- kubectl: label namespace default edge-
checks:
- goal: The Gateway edge passes http://shop.example/ to the pod web.
  node: node-0
  backend: web
  run: |
    address=$(kubectl get gateway edge -n infra -o jsonpath='{.status.addresses[0].value}')
    curl -fsS -m 2 -H 'Host: shop.example' http://$address/?$TOKEN
- goal: It passes http://shop.example/pay to the pod pay.
  node: node-0
  backend: payments/pay
  run: |
    address=$(kubectl get gateway edge -n infra -o jsonpath='{.status.addresses[0].value}')
    curl -fsS -m 2 -H 'Host: shop.example' http://$address/pay?$TOKEN
- goal: The route shop does that, from the namespace default.
  kubectl: get httproute shop -o jsonpath='{.status.parents[0].conditions[*].status}'
  output: True True
- goal: Other namespaces cannot attach routes, and routes cannot use other Services in payments.
  node: node-0
  run: |
    try() {
      kubectl apply -n $1 -f - >/dev/null <<EOF
    apiVersion: gateway.networking.k8s.io/v1
    kind: HTTPRoute
    metadata: {name: lesson-check}
    spec:
      parentRefs: [{name: edge, namespace: infra}]
      hostnames: [check.example]
      rules: [{backendRefs: [{name: ledger, namespace: payments, port: 80}]}]
    EOF
      for i in $(seq 50); do
        reasons=$(kubectl get httproute lesson-check -n $1 -o jsonpath='{.status.parents[*].conditions[*].reason}')
        [ -z "$reasons" ] || break
        sleep 0.1
      done
      kubectl delete httproute lesson-check -n $1 >/dev/null
      case $reasons in *$2*) ;; *) echo "a new route in the namespace $1 $3" >&2; exit 1 ;; esac
    }
    try kube-public NotAllowedByListeners "can attach"
    try payments NotAllowedByListeners "can attach"
    try default RefNotPermitted "can use any Service in payments"
hints:
- |
  The 404 comes from the Gateway, not from `web`. Read the route's conditions: `Accepted`
  is about its Gateway, and `ResolvedRefs` is about its backends.

  ```sh
  kubectl get httproute shop -o yaml
  ```
- |
  Which namespaces does the listener admit, and is yours one of them?

  ```sh
  kubectl get gateway edge -n infra -o yaml
  kubectl get namespaces --show-labels
  ```
- |
  A 500 for `/pay` means an invalid backend. A ReferenceGrant in `payments` must name the
  kind and namespace of the route under `from`, and the Service under `to`. Its
  `apiVersion` is `gateway.networking.k8s.io/v1beta1`. Both fields are lists in its spec,
  of `{group, kind, namespace}` and of `{group, kind, name}`. The group of an HTTPRoute is
  `gateway.networking.k8s.io`, and that of a Service is `""`.

  ```sh
  kubectl get services,referencegrants -n payments
  ```
- |
  Let Podwire follow a request and examine the cluster:

  ```sh
  podwire trace client httproute/shop
  podwire diagnose
  ```
solution:
- &label {kubectl: label namespace default edge=allowed}
- *grant
shortcuts:
# The listener admits all namespaces.
- - kubectl: >-
      patch gateway edge -n infra --type=json
      -p '[{"op":"add","path":"/spec/listeners/0/allowedRoutes/namespaces","value":{"from":"All"}}]'
  - *grant
# The grant covers all Services.
- - *label
  - *grant
  - kubectl: >-
      patch referencegrant shop -n payments --type=json
      -p '[{"op":"remove","path":"/spec/to/0/name"}]'
# web stands in for pay.
- - *label
  - kubectl: >-
      patch httproute shop --type=json
      -p '[{"op":"add","path":"/spec/rules/1/backendRefs","value":[{"name":"web","port":80}]}]'
# A route in payments replaces the grant.
- - *label
  - kubectl: label namespace payments edge=allowed
  - kubectl: patch httproute shop --type=json -p '[{"op":"remove","path":"/spec/rules/1"}]'
  - apply: |
      apiVersion: gateway.networking.k8s.io/v1
      kind: HTTPRoute
      metadata: {name: pay, namespace: payments}
      spec:
        parentRefs: [{name: edge, namespace: infra}]
        hostnames: [shop.example]
        rules:
        - matches: [{path: {value: /pay}}]
          filters:
          - type: URLRewrite
            urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}
          backendRefs: [{name: pay, port: 80}]
explanation: |
  Two permissions were missing. The listener admits only namespaces with the label
  `edge=allowed`, so the route was not accepted, and the Gateway had no rule for the host:
  404. Behind that, no ReferenceGrant let the route use the Service in `payments`, and a
  rule with an invalid backend responds with 500.

  A reference across namespaces always needs the consent of the other side, and real
  controllers behave the same way. `kubectl apply` succeeds without it, so read a route's
  conditions after every change.
