# After kubernetes/website: a Service that names the port of its pods.
apiVersion: v1
kind: Pod
metadata: {name: proxy, labels: {app.kubernetes.io/name: proxy}}
spec:
  containers:
    - name: nginx
      image: nginx:stable
      ports: [{containerPort: 80, name: http-web-svc}]
---
apiVersion: v1
kind: Service
metadata: {name: proxy}
spec:
  selector: {app.kubernetes.io/name: proxy}
  ports: [{port: 80, targetPort: http-web-svc}]
