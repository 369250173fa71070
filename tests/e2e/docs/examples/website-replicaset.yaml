# After kubernetes/website: a ReplicaSet.
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: frontend}
spec:
  replicas: 3
  selector: {matchLabels: {tier: frontend}}
  template:
    metadata: {labels: {tier: frontend}}
    spec:
      containers:
        - name: frontend
          image: nginx
---
apiVersion: v1
kind: Service
metadata: {name: frontend}
spec:
  selector: {tier: frontend}
  ports: [{port: 80}]
