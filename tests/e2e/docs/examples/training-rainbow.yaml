# After jpetazzo/container.training: the same names in several namespaces.
apiVersion: v1
kind: Namespace
metadata: {name: rainbow-green}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: color, namespace: rainbow-green}
spec:
  replicas: 1
  selector: {matchLabels: {app: color}}
  template:
    metadata: {labels: {app: color}}
    spec:
      containers:
        - name: color
          image: jpetazzo/color
---
apiVersion: v1
kind: Service
metadata: {name: color, namespace: rainbow-green}
spec:
  selector: {app: color}
  ports: [{port: 80}]
---
apiVersion: v1
kind: Namespace
metadata: {name: rainbow-red}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: color, namespace: rainbow-red}
spec:
  replicas: 1
  selector: {matchLabels: {app: color}}
  template:
    metadata: {labels: {app: color}}
    spec:
      containers:
        - name: color
          image: jpetazzo/color
---
apiVersion: v1
kind: Service
metadata: {name: color, namespace: rainbow-red}
spec:
  selector: {app: color}
  ports: [{port: 80}]
