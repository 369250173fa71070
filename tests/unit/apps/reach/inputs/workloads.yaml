# Übung: a comment outside ASCII.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: api
  namespace: shop
  annotations: {released: 2024-05-01, window: 22:22, owner: Zoë}
spec:
  selector:
    matchLabels: {app: api}
  template:
    metadata:
      labels: {app: api}
    spec:
      hostNetwork: false
      securityContext: {runAsUser: 1000}
      containers:
      - name: main
        image: example/api:1
        resources:
          limits: {cpu: 1}
        ports:
        - containerPort: 8080
---
apiVersion: v1
kind: Service
metadata:
  name: api
  namespace: shop
spec:
  selector: {app: api}
  ports:
  - port: 80
    targetPort: 8080
