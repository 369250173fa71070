apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: api
  namespace: shop
spec:
  podSelector:
    matchLabels: {app: api}
  policyTypes: [Ingress, Egress]
  ingress:
  - from:
    - namespaceSelector:
        matchExpressions:
        - key: team
          operator: In
          values: [ops]
    - ipBlock:
        cidr: 10.0.0.0/8
        except: [10.1.0.0/16]
    ports:
    - port: 8000
      endPort: 8100
      protocol: TCP
  egress:
  - to:
    - podSelector: {}
---
apiVersion: projectcalico.org/v3
kind: GlobalNetworkPolicy
metadata:
  name: no-telnet
spec:
  order: 10
  selector: has(app)
  ingress:
  - action: Deny
    protocol: TCP
    source:
      notNets: [10.9.0.0/16]
    destination:
      ports: [23]
---
apiVersion: policy.networking.k8s.io/v1alpha2
kind: ClusterNetworkPolicy
metadata:
  name: monitoring
spec:
  tier: Admin
  priority: 5
  subject:
    namespaces: {}
  ingress:
  - action: Accept
    from:
    - namespaces:
        matchLabels: {team: ops}
