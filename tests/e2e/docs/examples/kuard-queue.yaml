# After Kubernetes: Up and Running: a queue in memory for Jobs.
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: queue}
spec:
  replicas: 1
  selector: {matchLabels: {app: queue}}
  template:
    metadata: {labels: {app: queue}}
    spec:
      containers:
        - name: queue
          image: gcr.io/kuar-demo/kuard-amd64:blue
          imagePullPolicy: Always
---
apiVersion: v1
kind: Service
metadata: {name: queue}
spec:
  selector: {app: queue}
  ports: [{port: 8080}]
