# After kubernetes/website: a container writes the page of the other from a ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata: {name: color}
data: {color: red}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: colour}
spec:
  replicas: 3
  selector: {matchLabels: {app: colour}}
  template:
    metadata: {labels: {app: colour}}
    spec:
      volumes:
        - {name: shared, emptyDir: {}}
        - {name: config, configMap: {name: color}}
      containers:
        - name: colour
          image: nginx
          volumeMounts: [{name: shared, mountPath: /usr/share/nginx/html}]
        - name: writer
          image: alpine:3
          command:
            - /bin/sh
            - -c
            - 'while true; do echo "$(date): the colour is $(cat /etc/config/color)" > /pod-data/index.html; sleep 10; done'
          volumeMounts:
            - {name: shared, mountPath: /pod-data}
            - {name: config, mountPath: /etc/config}
---
apiVersion: v1
kind: Service
metadata: {name: colour}
spec:
  selector: {app: colour}
  ports: [{port: 8080, targetPort: 80}]
