# The workload of docs/getting-started.md: a web server and a client on different nodes.
# The nodes are node-0 and node-1 with "podwire up", and kube-0 and kube-1 with Docker Compose.
apiVersion: v1
kind: Pod
metadata:
  name: web
  labels: {app: web}
spec:
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions:
          - {key: kubernetes.io/hostname, operator: In, values: [node-1, kube-1]}
      # With additional nodes, Docker Compose has a node-1 too.
      preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        preference:
          matchExpressions:
          - {key: kubernetes.io/hostname, operator: In, values: [kube-1]}
  containers:
  - name: nginx
    image: nginx
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  type: NodePort
  selector: {app: web}
  ports:
  - {port: 80, nodePort: 30080}
---
apiVersion: v1
kind: Pod
metadata:
  name: client
spec:
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions:
          - {key: kubernetes.io/hostname, operator: In, values: [node-0, kube-0]}
  containers:
  - name: curl
    image: curlimages/curl
    command: [sleep, infinity]
    # The client becomes Ready when the Service has responded, and then sends nothing by itself.
    startupProbe:
      exec: {command: [curl, --silent, --head, "http://web"]}
      periodSeconds: 1
      failureThreshold: 300
