# After kubernetes/website: Redis with its configuration in a ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata: {name: cache}
data: {redis-config: "maxmemory 2mb\nmaxmemory-policy allkeys-lru\n"}
---
apiVersion: v1
kind: Pod
metadata: {name: cache, labels: {app: cache}}
spec:
  containers:
    - name: cache
      image: redis:8.0.2
      command: [redis-server, /redis-master/redis.conf]
      env: [{name: MASTER, value: "true"}]
      resources: {limits: {cpu: "0.1"}}
      volumeMounts:
        - {name: data, mountPath: /redis-master-data}
        - {name: config, mountPath: /redis-master}
  volumes:
    - {name: data, emptyDir: {}}
    - {name: config, configMap: {name: cache, items: [{key: redis-config, path: redis.conf}]}}
---
apiVersion: v1
kind: Service
metadata: {name: cache}
spec:
  selector: {app: cache}
  ports: [{port: 6379}]
