# After kubernetes/website: nginx that serves on while its pod ends.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 120
      containers:
        - name: web
          image: nginx:latest
          ports: [{containerPort: 80}]
          lifecycle: {preStop: {exec: {command: [/bin/sh, -c, sleep 180]}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80}]
