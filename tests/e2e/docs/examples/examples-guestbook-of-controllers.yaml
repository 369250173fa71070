# After kubernetes/examples: the older Guestbook, of ReplicationControllers.
apiVersion: v1
kind: ReplicationController
metadata: {name: redis-master}
spec:
  replicas: 1
  selector: {app: redis-master}
  template:
    metadata: {labels: {app: redis-master}}
    spec:
      containers:
        - name: redis-master
          image: registry.k8s.io/redis:e2e
          resources: {requests: {cpu: 100m, memory: 100Mi}}
---
apiVersion: v1
kind: Service
metadata: {name: redis-master}
spec:
  selector: {app: redis-master}
  ports: [{port: 6379}]
---
apiVersion: v1
kind: ReplicationController
metadata: {name: redis-slave}
spec:
  replicas: 2
  selector: {app: redis-slave}
  template:
    metadata: {labels: {app: redis-slave}}
    spec:
      containers:
        - name: redis-slave
          image: gcr.io/google_samples/gb-redisslave:v1
          env: [{name: GET_HOSTS_FROM, value: dns}]
---
apiVersion: v1
kind: Service
metadata: {name: redis-slave}
spec:
  selector: {app: redis-slave}
  ports: [{port: 6379}]
---
apiVersion: v1
kind: ReplicationController
metadata: {name: frontend}
spec:
  replicas: 2
  selector: {app: frontend}
  template:
    metadata: {labels: {app: frontend}}
    spec:
      containers:
        - name: frontend
          image: gcr.io/google_samples/gb-frontend:v4
          env: [{name: GET_HOSTS_FROM, value: dns}]
---
apiVersion: v1
kind: Service
metadata: {name: frontend}
spec:
  selector: {app: frontend}
  ports: [{port: 80}]
