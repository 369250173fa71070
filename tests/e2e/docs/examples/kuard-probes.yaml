# After Kubernetes: Up and Running: kuard with probes and resources.
apiVersion: apps/v1
kind: Deployment
metadata: {name: kuard}
spec:
  replicas: 1
  selector: {matchLabels: {app: kuard}}
  template:
    metadata: {labels: {app: kuard}}
    spec:
      containers:
        - name: kuard
          image: gcr.io/kuar-demo/kuard-amd64:blue
          ports: [{containerPort: 8080, name: http}]
          resources: {requests: {cpu: 500m, memory: 128Mi}, limits: {cpu: 1000m, memory: 256Mi}}
          livenessProbe: {httpGet: {path: /healthy, port: 8080}, timeoutSeconds: 1, periodSeconds: 10, failureThreshold: 3}
          readinessProbe: {httpGet: {path: /ready, port: 8080}, timeoutSeconds: 1, periodSeconds: 10, failureThreshold: 3}
---
apiVersion: v1
kind: Service
metadata: {name: kuard}
spec:
  selector: {app: kuard}
  ports: [{port: 80, targetPort: http}]
