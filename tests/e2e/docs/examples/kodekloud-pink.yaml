# After KodeKloud's CKA course: the colour is a variable.
apiVersion: apps/v1
kind: Deployment
metadata: {name: pink}
spec:
  replicas: 2
  selector: {matchLabels: {app: pink}}
  template:
    metadata: {labels: {app: pink}}
    spec:
      containers:
        - name: pink
          image: kodekloud/webapp-color
          env: [{name: APP_COLOR, value: pink}]
---
apiVersion: v1
kind: Service
metadata: {name: pink}
spec:
  selector: {app: pink}
  ports: [{port: 8080}]
