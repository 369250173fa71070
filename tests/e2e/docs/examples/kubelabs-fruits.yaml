# After collabnix/kubelabs: what its Ingress chooses between.
apiVersion: v1
kind: Pod
metadata: {name: apple, labels: {app: apple}}
spec: {containers: [{name: apple, image: hashicorp/http-echo, args: ["-text=apple"]}]}
---
apiVersion: v1
kind: Service
metadata: {name: apple}
spec:
  selector: {app: apple}
  ports: [{port: 5678}]
---
apiVersion: v1
kind: Pod
metadata: {name: banana, labels: {app: banana}}
spec: {containers: [{name: banana, image: hashicorp/http-echo, args: ["-text=banana"]}]}
---
apiVersion: v1
kind: Service
metadata: {name: banana}
spec:
  selector: {app: banana}
  ports: [{port: 5678}]
