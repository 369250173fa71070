# After Kubernetes in Action: a ReplicationController, and Services with and without an address.
apiVersion: v1
kind: ReplicationController
metadata: {name: kubia}
spec:
  replicas: 3
  selector: {app: kubia}
  template:
    metadata: {labels: {app: kubia}}
    spec:
      containers:
        - name: kubia
          image: luksa/kubia
          ports: [{name: http, containerPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: kubia}
spec:
  selector: {app: kubia}
  ports: [{port: 80, targetPort: http}]
---
apiVersion: v1
kind: Service
metadata: {name: kubia-headless}
spec:
  selector: {app: kubia}
  ports: [{port: 8080}]
  clusterIP: None
