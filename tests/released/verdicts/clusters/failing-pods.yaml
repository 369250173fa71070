# Pods that fail or wait because of their calls, and one that only starts slowly.
cluster: {nodes: 2}
setup:
- apply:
    apiVersion: v1
    kind: Pod
    metadata: {name: client, labels: {app: client}}
    spec:
      nodeName: node-0
      containers:
      - name: main
        image: nicolaka/netshoot
        command: [sleep, infinity]
      terminationGracePeriodSeconds: 0
- apply:
    apiVersion: v1
    kind: Pod
    metadata: {name: w1, labels: {app: web}}
    spec: {nodeName: node-1, containers: [{name: main, image: nginx}]}
- apply:
    apiVersion: v1
    kind: Service
    metadata: {name: web}
    spec:
      selector: {app: web}
      ports: [{port: 80}]
      clusterIP: 10.3.0.80
- wait: [pod/client, ready]
- wait: [service/web, served]
- sleep: 15
cases:
  healthy:
    trace: [client, '10.3.0.80:80']
  waits-for-wrong-port:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: port, labels: {app: port}}
        spec:
          nodeName: node-1
          containers:
          - name: main
            image: nginx
            command: [sh, -c, exec nginx -g 'daemon off;']
          initContainers:
          - name: first
            image: busybox
            command: [sh, -c, until nc -z -w 1 web 88; do echo waiting; sleep 8; done]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: port}
        spec: {selector: {app: port}, ports: [{port: 80}]}
    - sleep: 45
    trace: [client, 'svc/port:80']
  waits-for-missing-service:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: lookup, labels: {app: lookup}}
        spec:
          nodeName: node-1
          containers:
          - name: main
            image: nginx
            command: [sh, -c, exec nginx -g 'daemon off;']
          initContainers:
          - name: first
            image: busybox
            command: [sh, -c, until nslookup db; do echo waiting; sleep 8; done]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: lookup}
        spec: {selector: {app: lookup}, ports: [{port: 80}]}
    - sleep: 45
    trace: [client, 'svc/lookup:80']
  crashes-on-misspelled-service:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: typo, labels: {app: typo}}
        spec:
          nodeName: node-1
          containers:
          - name: main
            image: nginx
            command: [sh, -c, 'curl -sS http://webb/']
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: typo}
        spec: {selector: {app: typo}, ports: [{port: 80}]}
    - sleep: 45
    trace: [client, 'svc/typo:80']
  probe-calls-wrong-port:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: unready, labels: {app: unready}}
        spec:
          nodeName: node-1
          containers:
          - name: main
            image: nginx
            command: [sh, -c, exec nginx -g 'daemon off;']
            readinessProbe: {exec: {command: [curl, -sS, -m, '0.5', 'http://web:81/']}}
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: unready}
        spec: {selector: {app: unready}, ports: [{port: 80}]}
    - sleep: 45
    trace: [client, 'svc/unready:80']
  wait-for-each-other:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: hen, labels: {app: hen}}
        spec:
          nodeName: node-1
          containers:
          - name: main
            image: nginx
            command: [sh, -c, exec nginx -g 'daemon off;']
          initContainers:
          - name: first
            image: busybox
            command: [sh, -c, until nc -z egg 80; do echo waiting; sleep 8; done]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: hen}
        spec: {selector: {app: hen}, ports: [{port: 80}]}
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: egg, labels: {app: egg}}
        spec:
          nodeName: node-1
          containers:
          - name: main
            image: nginx
            command: [sh, -c, exec nginx -g 'daemon off;']
          initContainers:
          - name: first
            image: busybox
            command: [sh, -c, until nc -z hen 80; do echo waiting; sleep 8; done]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: egg}
        spec: {selector: {app: egg}, ports: [{port: 80}]}
    - sleep: 45
    trace: [client, 'svc/hen:80']
  working-init-container:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: shop, labels: {app: shop}}
        spec:
          nodeName: node-1
          containers:
          - name: main
            image: nginx
            command: [sh, -c, exec nginx -g 'daemon off;']
          initContainers:
          - name: first
            image: busybox
            command: [sh, -c, for i in $(seq 20); do echo migrated table $i; sleep 10; done]
          terminationGracePeriodSeconds: 0
    - sleep: 150
  repaired:
    trace: [client, '10.3.0.80:80']
