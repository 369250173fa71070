# Installs Calico with the names and settings of upstream's calico-vxlan.yaml: VXLAN, and no BGP.
apiVersion: v1
kind: ServiceAccount
metadata: {name: calico-node, namespace: kube-system}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: calico-config, namespace: kube-system}
data: {calico_backend: vxlan, typha_service_name: none, veth_mtu: "0"}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ippools.crd.projectcalico.org}
spec:
  group: crd.projectcalico.org
  scope: Cluster
  names: {kind: IPPool, plural: ippools, singular: ippool}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: calico-node, namespace: kube-system, labels: {k8s-app: calico-node}}
spec:
  selector: {matchLabels: {k8s-app: calico-node}}
  template:
    metadata: {labels: {k8s-app: calico-node}}
    spec:
      hostNetwork: true
      serviceAccountName: calico-node
      tolerations: [{operator: Exists}]
      containers:
      - name: calico-node
        image: docker.io/calico/node:v3.30.3
        env:
        - {name: DATASTORE_TYPE, value: kubernetes}
        - name: CALICO_NETWORKING_BACKEND
          valueFrom: {configMapKeyRef: {name: calico-config, key: calico_backend}}
        - {name: IP, value: autodetect}
        - {name: CALICO_IPV4POOL_IPIP, value: Never}
        - {name: CALICO_IPV4POOL_VXLAN, value: Always}
        readinessProbe: {exec: {command: [/bin/calico-node, -felix-ready]}}
