apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector:
    matchLabels: {app: shop, component: web}
  template:
    metadata:
      labels: {app: shop, component: web}
    spec:
      containers:
        - name: web
          image: registry.example.com/acme/shop:1.0
          command: [python, -m, shop.main]
          ports: [{name: http, containerPort: 8000}]
          envFrom: [{secretRef: {name: database}}]
          volumeMounts: [{name: catalog, mountPath: /etc/shop}]
          readinessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: http}
          # Keep serving until all nodes have removed the pod from the Service.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
      volumes: [{name: catalog, configMap: {name: catalog}}]
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  selector: {app: shop, component: web}
  ports: [{port: 80, targetPort: http}]
