# After kubernetes/website: an init container writes what nginx serves.
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  initContainers:
    - name: writer
      image: registry.k8s.io/busybox:1.27.2
      command: [sh, -c, 'echo "written before nginx" > /content/index.html']
      volumeMounts: [{name: content, mountPath: /content}]
  containers:
    - name: web
      image: nginx:1.29
      volumeMounts: [{name: content, mountPath: /usr/share/nginx/html, readOnly: true}]
  volumes: [{name: content, emptyDir: {sizeLimit: 10Mi}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80}]
