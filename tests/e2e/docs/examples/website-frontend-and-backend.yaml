# After kubernetes/website: a frontend that finds its backend by name.
apiVersion: apps/v1
kind: Deployment
metadata: {name: backend}
spec:
  replicas: 3
  selector: {matchLabels: {app: hello, tier: backend}}
  template:
    metadata: {labels: {app: hello, tier: backend}}
    spec:
      containers:
        - name: backend
          image: gcr.io/google-samples/hello-go-gke:1.0
          ports: [{name: http, containerPort: 80}]
---
apiVersion: v1
kind: Service
metadata: {name: hello}
spec:
  selector: {app: hello, tier: backend}
  ports: [{port: 80, targetPort: http}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: frontend}
spec:
  replicas: 1
  selector: {matchLabels: {app: hello, tier: frontend}}
  template:
    metadata: {labels: {app: hello, tier: frontend}}
    spec:
      containers:
        - name: frontend
          image: gcr.io/google-samples/hello-frontend:1.0
          lifecycle: {preStop: {exec: {command: [/usr/sbin/nginx, "-s", quit]}}}
---
apiVersion: v1
kind: Service
metadata: {name: frontend}
spec:
  selector: {app: hello, tier: frontend}
  ports: [{port: 80}]
  type: LoadBalancer
