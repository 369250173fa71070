# Mistakes in Services, their pods and Ingresses, on flannel.
cluster: {nodes: 3}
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
  selector-typo:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: wbe}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  readiness-probe:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: node-2
          containers:
          - name: main
            image: nginx
            readinessProbe: {httpGet: {path: /healthz, port: 80}}
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  crash-loop:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: node-2
          containers: [{name: main, image: nginx, command: ['false']}]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  no-selector:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: null, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  wrong-target-port:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  loopback-listener:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: node-2
          containers:
          - name: main
            image: python
            command: [python, -m, http.server, --bind, 127.0.0.1, '80']
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  wrong-service-port:
    trace: [client, 'web:81']
  external-policy-local:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec:
          selector: {app: web}
          ports: [{port: 80, nodePort: 30080}]
          externalTrafficPolicy: Local
          type: NodePort
    trace: [node-0, 'node-2:30080']
    undo:
    - sleep: 3
  stale-manual-endpoint:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: null, ports: [{port: 80}]}
    - apply:
        apiVersion: v1
        kind: Endpoints
        metadata: {name: s}
        subsets: [{addresses: [{ip: 10.2.7.99}], ports: [{port: 80}]}]
    trace: [client, 's:80']
    undo:
    - sleep: 3
  headless-port:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec:
          selector: {app: web}
          ports: [{port: 8080, targetPort: 80}]
          clusterIP: None
    trace: [client, 's:8080']
    undo:
    - sleep: 3
  image:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: node-2
          containers: [{name: main, image: ngnix}]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  unschedulable:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: null
          containers: [{name: main, image: nginx}]
          nodeSelector: {disk: ssd}
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  missing-secret:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: node-2
          containers:
          - name: main
            image: nginx
            envFrom: [{secretRef: {name: key}}]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  missing-volume:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: node-2
          containers:
          - name: main
            image: nginx
            volumeMounts: [{name: v, mountPath: /v}]
          volumes: [{name: v, configMap: {name: site}}]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  scaled-to-zero:
    steps:
    - apply:
        apiVersion: apps/v1
        kind: Deployment
        metadata: {name: d}
        spec:
          replicas: 0
          selector: {matchLabels: {app: s}}
          template:
            metadata: {labels: {app: s}}
            spec: {containers: [{name: main, image: nginx}]}
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  pods-rejected:
    steps:
    - apply:
        apiVersion: apps/v1
        kind: Deployment
        metadata: {name: d}
        spec:
          replicas: 1
          selector: {matchLabels: {app: s}}
          template:
            metadata: {labels: {app: s}}
            spec:
              containers: [{name: main, image: nginx}]
              priorityClassName: gold
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  named-target-port:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: p, labels: {app: s}}
        spec:
          nodeName: node-2
          containers:
          - name: main
            image: nginx
            ports: [{name: www, containerPort: 80}]
          terminationGracePeriodSeconds: 0
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec: {selector: {app: s}, ports: [{port: 80, targetPort: http}]}
    trace: [client, 's:80']
    undo:
    - sleep: 3
  ingress-port:
    steps:
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: Ingress
        metadata: {name: shop}
        spec:
          rules:
          - host: shop.test
            http:
              paths:
              - path: /
                pathType: Prefix
                backend: {service: {name: web, port: {number: 81}}}
    trace: [client, ingress/shop]
    undo:
    - sleep: 3
  ingress-class:
    steps:
    - apply:
        apiVersion: networking.k8s.io/v1
        kind: Ingress
        metadata: {name: shop}
        spec:
          rules:
          - host: shop.test
            http:
              paths:
              - path: /
                pathType: Prefix
                backend: {service: {name: web, port: {number: 80}}}
          ingressClassName: ngnix
    trace: [client, ingress/shop]
    undo:
    - sleep: 3
  pending-load-balancer:
    steps:
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s}
        spec:
          selector: {app: web}
          ports: [{port: 80}]
          type: LoadBalancer
          loadBalancerIP: 172.17.4.9
    trace: [client, '172.17.4.9:80']
    undo:
    - sleep: 3
  selector-namespace:
    steps:
    - apply: {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
    - apply:
        apiVersion: v1
        kind: Service
        metadata: {name: s, namespace: shop}
        spec: {selector: {app: web}, ports: [{port: 80}]}
    trace: [client, 's.shop:80']
    undo:
    - sleep: 3
  repaired:
    trace: [client, '10.3.0.80:80']
  mixed-endpoints:
    steps:
    - apply:
        apiVersion: v1
        kind: Pod
        metadata: {name: m2, labels: {app: web}}
        spec:
          nodeName: node-2
          containers: [{name: main, image: redis}]
          terminationGracePeriodSeconds: 0
    trace: [client, 'web:80']
    undo:
    - sleep: 3
