# After kubernetes/website: five replicas behind a load balancer.
apiVersion: apps/v1
kind: Deployment
metadata: {name: hello-world}
spec:
  replicas: 5
  selector: {matchLabels: {app: hello-world}}
  template:
    metadata: {labels: {app: hello-world}}
    spec:
      containers:
        - name: hello-world
          image: gcr.io/google-samples/hello-app:2.0
---
apiVersion: v1
kind: Service
metadata: {name: hello-world}
spec:
  selector: {app: hello-world}
  ports: [{port: 8080}]
  type: LoadBalancer
