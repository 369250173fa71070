# A healthy application, and one mistake or harmless addition in each other file.
cases:
  healthy: shop.yaml ingress.yaml --fail-on-findings
  misspelled-backend: shop.yaml misspelled-backend.yaml --fail-on-findings
  absent-backend: shop.yaml absent-backend.yaml --fail-on-findings
  wrong-backend-port: shop.yaml wrong-backend-port.yaml --fail-on-findings
  default-deny: shop.yaml default-deny.yaml --fail-on-findings
  blocked-dependency: shop.yaml blocked-dependency.yaml --fail-on-findings
  dns-forgotten: shop.yaml dns-forgotten.yaml --fail-on-findings
  blocked-control-plane: shop.yaml blocked-control-plane.yaml --fail-on-findings
  assumed-api-server: shop.yaml assumed-api-server.yaml --fail-on-findings
  no-matching-node: shop.yaml no-matching-node.yaml --fail-on-findings
  named-target-port: shop.yaml named-target-port.yaml --fail-on-findings
  misspelled-field: shop.yaml misspelled-field.yaml --fail-on-findings
  default-deny-strict: shop.yaml default-deny.yaml --strict --fail-on-findings
  finding-without-gate: shop.yaml dns-forgotten.yaml
  closed-since-base: shop.yaml default-deny.yaml --base shop.yaml
  new-finding: shop.yaml blocked-dependency.yaml --base shop.yaml --fail-on-new-findings
  open-flow: shop.yaml -n shop --from deployment/web --to db:5432
  blocked-flow: shop.yaml default-deny.yaml -n shop --from deployment/db --to web:80
files:
  shop.yaml:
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
            ports: [{containerPort: 80}]
  - apiVersion: v1
    kind: Service
    metadata: {name: web, namespace: shop}
    spec: {selector: {app: web}, ports: [{port: 80, targetPort: 80}]}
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
    metadata: {name: db, namespace: shop}
    spec:
      podSelector: {matchLabels: {app: db}}
      policyTypes: [Ingress]
      ingress:
      - from: [{podSelector: {matchLabels: {app: web}}}]
        ports: [{port: 5432}]
  ingress.yaml:
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: shop, namespace: shop}
    spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
  misspelled-backend.yaml:
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: shop, namespace: shop}
    spec: {defaultBackend: {service: {name: webb, port: {number: 80}}}}
  absent-backend.yaml:
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: shop, namespace: shop}
    spec: {defaultBackend: {service: {name: payments, port: {number: 80}}}}
  wrong-backend-port.yaml:
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: shop, namespace: shop}
    spec: {defaultBackend: {service: {name: web, port: {number: 81}}}}
  default-deny.yaml:
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: deny, namespace: shop}
    spec: {podSelector: {}, policyTypes: [Ingress], ingress: []}
  blocked-dependency.yaml:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: job, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: job}}
      template:
        metadata: {labels: {app: job}}
        spec:
          containers:
          - name: main
            image: registry.example/job:1
            ports: []
            env: [{name: DB, value: 'db:5432'}]
            envFrom: []
  dns-forgotten.yaml:
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: web, namespace: shop}
    spec:
      podSelector: {matchLabels: {app: web}}
      policyTypes: [Egress]
      egress: [{to: [{podSelector: {matchLabels: {app: db}}}]}]
  blocked-control-plane.yaml:
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: blocked, namespace: shop}
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: ClusterRole
      name: view
    subjects: [{kind: ServiceAccount, name: blocked}]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: blocked, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: blocked}}
      template:
        metadata: {labels: {app: blocked}}
        spec:
          containers: [{name: main, image: 'registry.example/blocked:1', ports: []}]
          serviceAccountName: blocked
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: blocked, namespace: shop}
    spec:
      podSelector: {matchLabels: {app: blocked}}
      policyTypes: [Egress]
      egress:
      - to:
        - namespaceSelector: {}
          podSelector: {matchLabels: {k8s-app: kube-dns}}
        ports: [{port: 53, protocol: UDP}]
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: closed}
    spec:
      versions: [{}, {}]
      conversion:
        strategy: Webhook
        webhook: {clientConfig: {service: {namespace: shop, name: closed}}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: closed, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: closed}}
      template:
        metadata: {labels: {app: closed}}
        spec:
          containers:
          - name: main
            image: registry.example/closed:1
            ports: [{containerPort: 9443}]
  - apiVersion: v1
    kind: Service
    metadata: {name: closed, namespace: shop}
    spec: {selector: {app: closed}, ports: [{port: 443, targetPort: 9443}]}
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: closed, namespace: shop}
    spec:
      podSelector: {matchLabels: {app: closed}}
      policyTypes: [Ingress]
      ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]
  assumed-api-server.yaml:
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: managed, namespace: shop}
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: ClusterRole
      name: view
    subjects: [{kind: ServiceAccount, name: managed}]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: managed, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: managed}}
      template:
        metadata: {labels: {app: managed}}
        spec:
          containers: [{name: main, image: 'registry.example/managed:1', ports: []}]
          serviceAccountName: managed
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: managed, namespace: shop}
    spec:
      podSelector: {matchLabels: {app: managed}}
      policyTypes: [Egress]
      egress:
      - to:
        - namespaceSelector: {}
          podSelector: {matchLabels: {k8s-app: kube-dns}}
        ports: [{port: 53, protocol: UDP}]
      - {ports: [{port: 443}]}
  no-matching-node.yaml:
  - apiVersion: v1
    kind: Node
    metadata: {name: one, labels: {kubernetes.io/hostname: one}}
    status: {addresses: [{type: InternalIP, address: 10.9.0.1}]}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: gpu, namespace: shop}
    spec:
      replicas: 1
      selector: {matchLabels: {app: gpu}}
      template:
        metadata: {labels: {app: gpu}}
        spec:
          containers: [{name: main, image: 'registry.example/gpu:1', ports: []}]
          nodeSelector: {gpu: 'yes'}
  named-target-port.yaml:
  - apiVersion: v1
    kind: Service
    metadata: {name: web, namespace: shop}
    spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}
  misspelled-field.yaml:
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: web, namespace: shop}
    spec:
      podSelector: {matchLabels: {app: web}}
      policyTypes: [Ingress]
      ingress: [{form: [{podSelector: {matchLabels: {app: db}}}]}]
