apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  template:
    metadata:
      labels: {app: shop, component: migrate}
    spec:
      restartPolicy: OnFailure
      containers:
        - name: migrate
          image: registry.example.com/acme/shop:1.0
          command: [python, -m, shop.migrate]
          envFrom: [{secretRef: {name: database}}]
