# After collabnix/kubelabs: debian adds a line a second to the page of nginx.
apiVersion: v1
kind: Pod
metadata: {name: clock, labels: {app: clock}}
spec:
  volumes: [{name: html, emptyDir: {}}]
  containers:
    - name: web
      image: nginx
      volumeMounts: [{name: html, mountPath: /usr/share/nginx/html}]
    - name: writer
      image: debian
      volumeMounts: [{name: html, mountPath: /html}]
      command: [/bin/sh, -c]
      args:
        - while true; do
            date >> /html/index.html;
            sleep 1;
          done
---
apiVersion: v1
kind: Service
metadata: {name: clock}
spec:
  selector: {app: clock}
  ports: [{port: 80}]
