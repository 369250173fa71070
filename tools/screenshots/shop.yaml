# The workload in the screenshots: clients that keep calling two Services.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Service
  metadata: {name: cart}
  spec: {selector: {app: cart}, ports: [{port: 80}]}
- apiVersion: v1
  kind: Service
  metadata: {name: stock}
  spec: {selector: {app: stock}, ports: [{port: 80}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: frontend}
  spec:
    nodeName: node-0
    containers:
    - name: curl
      image: curlimages/curl
      command: [sh, -c, "while true; do curl -s -m 0.2 -o /dev/null http://cart; sleep 0.1; done"]
- apiVersion: v1
  kind: Pod
  metadata: {name: cart-0, labels: {app: cart}}
  spec: {nodeName: node-1, containers: [{name: nginx, image: nginx}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: checkout}
  spec:
    nodeName: node-1
    containers:
    - name: curl
      image: curlimages/curl
      command: [sh, -c, "while true; do curl -s -m 0.2 -o /dev/null http://stock; sleep 0.1; done"]
- apiVersion: v1
  kind: Pod
  metadata: {name: stock-0, labels: {app: stock}}
  spec: {nodeName: node-2, containers: [{name: nginx, image: nginx}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: blog}
  spec: {nodeName: node-0, containers: [{name: nginx, image: nginx}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: images}
  spec: {nodeName: node-0, containers: [{name: nginx, image: nginx}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: wiki}
  spec: {nodeName: node-2, containers: [{name: nginx, image: nginx}]}
