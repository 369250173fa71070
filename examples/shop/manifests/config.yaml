apiVersion: v1
kind: ConfigMap
metadata: {name: catalog}
data:
  prices.json: '{"apple": 3, "pear": 4}'
---
apiVersion: v1
kind: Secret
metadata: {name: database}
stringData: {PGHOST: postgres, PGUSER: shop, PGPASSWORD: change-me}
