# After collabnix/kubelabs: three init containers, one after the other.
apiVersion: v1
kind: Pod
metadata: {name: patient, labels: {app: patient}}
spec:
  initContainers:
    - {name: first, image: "busybox:latest", command: [sh, -c, 'echo "first runs" && sleep 1']}
    - {name: second, image: "busybox:latest", command: [sh, -c, 'echo "second runs" && sleep 1']}
    - {name: third, image: "busybox:latest", command: [sh, -c, 'echo "third runs" && sleep 1']}
  containers: [{name: app, image: "nginx:latest", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Service
metadata: {name: patient}
spec:
  selector: {app: patient}
  ports: [{port: 80}]
