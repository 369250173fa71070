title: A Service refuses connections
scenario: |
  A colleague tidied up the manifest of the Service `web`. Its pod is Running and Ready,
  but every request to the Service is now refused.
concept: |
  No program listens on a Service's address. A controller lists the ready pods that match
  the Service's selector in EndpointSlices. On each node, kube-proxy turns that list into
  rules that rewrite the destination: from the Service's address and port to a pod's
  address and the `targetPort`.
question: Why is the connection refused? There may be more than one mistake.
look: |
  kubectl exec client -- curl -sS -m 2 http://web
  kubectl describe service web
  kubectl get pods -o wide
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
    patch service web --type=merge
    -p '{"spec":{"selector":{"app":"website"},"ports":[{"port":80,"targetPort":8080}]}}'
checks:
- goal: client gets the page at http://web.
  pod: client
  run: curl -sS -m 2 http://web
  output: Welcome to nginx
# The replica of the next check gets half of the requests.
- goal: New pods reach the pod web at the Service's address, 10.3.0.80.
  probe: {node: node-1}
  backend: web
  run: for i in $(seq 12); do curl -fsS -m 2 -o /dev/null http://10.3.0.80/?$TOKEN; done
- goal: The Service also finds a new replica of web.
  probe: {node: node-0}
  backend: {node: node-0, like: web}
  run: for i in $(seq 12); do curl -fsS -m 2 -o /dev/null http://web/?$TOKEN; done
hints:
- |
  Request the pod's own address with curl. If that works, the network is fine.
  Then see which pods the Service has found, and what kube-proxy made of that:

  ```sh
  kubectl get endpointslices
  podwire exec node-0 -- iptables-save | grep default/web
  ```
- |
  A Service finds pods by their labels, not by their names. Compare:

  ```sh
  kubectl get service web -o wide
  kubectl get pods --show-labels
  ```
- |
  With an endpoint, a refusal comes from the pod. To which port does the `DNAT` rule send
  the connection, and on which port did the pod answer you directly?

  ```sh
  podwire exec node-0 -- iptables-save -t nat | grep DNAT
  kubectl edit service web
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client web:80
  podwire diagnose
  ```
solution:
- kubectl: >-
    patch service web --type=merge
    -p '{"spec":{"selector":{"app":"web"},"ports":[{"port":80,"targetPort":80}]}}'
shortcuts:
# A stand-in matches the wrong selector.
- - kubectl: run other --image=nginx -l app=website
  - kubectl: patch service web -p '{"spec":{"ports":[{"port":80,"targetPort":80}]}}'
# A manual EndpointSlice has web's current address.
- - kubectl: |
      apply -f - <<EOF
      apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {name: manual, labels: {kubernetes.io/service-name: web}}
      addressType: IPv4
      ports: [{name: "", port: 80}]
      endpoints: [{addresses: [$(kubectl get pod web -o jsonpath='{.status.podIP}')]}]
      EOF
# A rule on client's node replaces the Service.
- - node: node-0
    run: |
      web=$(kubectl get pod web -o jsonpath='{.status.podIP}')
      iptables -t nat -I PREROUTING -d 10.3.0.80 -j DNAT --to-destination $web
explanation: |
  Two mistakes had the same symptom. The selector `app=website` matched no pod, and
  kube-proxy rejects connections to a Service without endpoints. Behind that, the
  `targetPort` was 8080 while nginx listens on 80, so the pod answered with a TCP reset.

  A real cluster accepts both mistakes without a warning. Look at the EndpointSlices
  first: if they are empty, check the selector and the pods' readiness; otherwise, request
  an endpoint directly. A named `targetPort` follows the pod when its port changes.
