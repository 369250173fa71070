# After kubernetes/website: the same with a sidecar, an init container that goes on.
apiVersion: v1
kind: ConfigMap
metadata: {name: color}
data: {color: red}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: colour}
spec:
  replicas: 1
  selector: {matchLabels: {app: colour}}
  template:
    metadata: {labels: {app: colour}}
    spec:
      volumes:
        - {name: shared, emptyDir: {}}
        - {name: config, configMap: {name: color}}
      initContainers:
        - name: writer
          image: alpine:3
          restartPolicy: Always
          command:
            - /bin/sh
            - -c
            - 'while true; do echo "$(date): the colour is $(cat /etc/config/color)" > /pod-data/index.html; sleep 10; done'
          volumeMounts:
            - {name: shared, mountPath: /pod-data}
            - {name: config, mountPath: /etc/config}
      containers:
        - name: colour
          image: nginx
          volumeMounts: [{name: shared, mountPath: /usr/share/nginx/html}]
---
apiVersion: v1
kind: Service
metadata: {name: colour}
spec:
  selector: {app: colour}
  ports: [{port: 8081, targetPort: 80}]
