# Groups of objects that depend on each other, for test_event_order.py.
static-volumes:
  - apiVersion: v1
    kind: PersistentVolume
    metadata: {name: named}
    spec: &volume
      accessModes: [ReadWriteOnce]
      capacity: {storage: 1Mi}
      hostPath: {path: /data, type: DirectoryOrCreate}
      persistentVolumeReclaimPolicy: Delete
      storageClassName: ""
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: names-a-volume}
    spec:
      <<: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
      storageClassName: ""
      volumeName: named
  - apiVersion: v1
    kind: PersistentVolume
    metadata: {name: reserved}
    spec: {<<: *volume, claimRef: {namespace: default, name: data}}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: data}
    spec: {<<: *claim, storageClassName: ""}
  - &reader
    apiVersion: v1
    kind: Pod
    metadata: {name: reader}
    spec:
      <<: &pod {containers: [{name: web, image: nginx}], terminationGracePeriodSeconds: 1}
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]

provisioned-volumes:
  - apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata: {name: late}
    provisioner: rancher.io/local-path
    volumeBindingMode: WaitForFirstConsumer
  - apiVersion: v1
    kind: PersistentVolume
    metadata: {name: spare}
    spec: {<<: *volume, storageClassName: late}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: data}
    spec: {<<: *claim, storageClassName: late}
  - *reader
  - apiVersion: v1
    kind: Pod
    metadata: {name: scratch}
    spec:
      <<: *pod
      volumes: [{name: data, ephemeral: {volumeClaimTemplate: {spec: *claim}}}]

services:
  - &deployment
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      replicas: 2
      selector: {matchLabels: {app: web}}
      template: {metadata: {labels: {app: web}}, spec: *pod}
  - &service
    apiVersion: v1
    kind: Service
    metadata: {name: web}
    spec: {selector: {app: web}, ports: [{port: 80}]}
  - apiVersion: v1
    kind: Service
    metadata: {name: balanced}
    spec:
      type: LoadBalancer
      externalTrafficPolicy: Local
      selector: {app: web}
      ports: [{port: 80}]
  - apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: mine, namespace: metallb-system}
    spec: {addresses: [198.51.100.0/30]}
  - apiVersion: metallb.io/v1beta1
    kind: L2Advertisement
    metadata: {name: mine, namespace: metallb-system}
    spec: {}

routes:
  - *service
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: web}
    spec:
      ingressClassName: nginx
      defaultBackend: {service: {name: web, port: {number: 80}}}
  - apiVersion: gateway.networking.k8s.io/v1
    kind: Gateway
    metadata: {name: web}
    spec:
      gatewayClassName: podwire
      listeners: [{name: http, port: 80, protocol: HTTP}]
  - apiVersion: gateway.networking.k8s.io/v1
    kind: HTTPRoute
    metadata: {name: web}
    spec:
      parentRefs: [{name: web}]
      rules: [{backendRefs: [{name: web, port: 80}]}]

workloads:
  - *deployment
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: web}
    spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: store}
    spec:
      serviceName: store
      selector: {matchLabels: {app: store}}
      template: {metadata: {labels: {app: store}}, spec: *pod}
      volumeClaimTemplates: [{metadata: {name: data}, spec: *claim}]
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: agent}
    spec:
      selector: {matchLabels: {app: agent}}
      template: {metadata: {labels: {app: agent}}, spec: *pod}
