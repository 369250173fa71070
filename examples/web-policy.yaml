# The policy of docs/network-policies.md: only frontends may connect to the pod "web" of hello.yaml.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: frontends-only
spec:
  podSelector:
    matchLabels: {app: web}
  ingress:
  - from:
    - podSelector:
        matchLabels: {role: frontend}
    ports:
    - port: 80
