# Manifests that show, or do not show, that an unreachable Service is a mistake.
cases:
  named-by-setting: closed.yaml setting.yaml --fail-on-findings
  named-by-egress-rule: closed.yaml egress-rule.yaml --fail-on-findings
  sibling-backend: sibling.yaml --fail-on-findings
files:
  closed.yaml:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: db, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec:
          containers:
          - name: main
            image: registry.example/db:1
            ports: [{containerPort: 5432}]
  - apiVersion: v1
    kind: Service
    metadata: {name: db, namespace: shop}
    spec: {selector: {app: db}, ports: [{port: 5432, targetPort: 5432}]}
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: deny, namespace: shop}
    spec: {podSelector: {}, policyTypes: [Ingress], ingress: []}
  setting.yaml:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          containers:
          - name: main
            image: registry.example/web:1
            ports: []
            env: [{name: DB_HOST, value: db}]
            envFrom: []
  egress-rule.yaml:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          containers: [{name: main, image: 'registry.example/web:1', ports: []}]
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: web, namespace: shop}
    spec:
      podSelector: {matchLabels: {app: web}}
      policyTypes: [Egress]
      egress:
      - to:
        - namespaceSelector: {}
          podSelector: {matchLabels: {k8s-app: kube-dns}}
        ports: [{port: 53, protocol: UDP}]
      - to: [{podSelector: {matchLabels: {app: db}}}]
        ports: [{port: 5432}]
  sibling.yaml:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web-a, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: web-a}}
      template:
        metadata: {labels: {app: web-a}}
        spec:
          containers:
          - name: main
            image: registry.example/web-a:1
            ports: [{containerPort: 80}]
  - apiVersion: v1
    kind: Service
    metadata: {name: web-a, namespace: shop}
    spec: {selector: {app: web-a}, ports: [{port: 80, targetPort: 80}]}
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: shop, namespace: shop}
    spec: {defaultBackend: {service: {name: web-b, port: {number: 80}}}}
