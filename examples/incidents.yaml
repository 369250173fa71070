# The workload of docs/incidents.md: a web server, and a client on another node.
apiVersion: v1
kind: Pod
metadata:
  name: web
  labels: {app: web}
spec:
  nodeName: node-1
  containers:
  - name: nginx
    image: nginx
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  clusterIP: 10.3.0.80
  selector: {app: web}
  ports:
  - port: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: client
spec:
  nodeName: node-0
  containers:
  - name: netshoot
    image: nicolaka/netshoot
    command: [sleep, infinity]
    # The client becomes Ready when it first reaches the Service.
    startupProbe:
      exec: {command: [curl, --silent, --head, "http://web"]}
      periodSeconds: 1
      failureThreshold: 60
