# Only the web servers and the migration may connect to the database.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: database-clients}
spec:
  podSelector:
    matchLabels: {app: postgres}
  ingress:
    - ports: [{port: postgres}]
      from:
        - podSelector: {matchLabels: {app: shop, component: migrate}}
        - podSelector: {matchLabels: {app: shop, component: web}}
