# The number of pods that run nodes.  One more pod, the first machine, runs etcd and the control plane.
# At most 490, which leaves room for machines that join from outside.
machines: 3
# The number of nodes in each of them.  It cannot change after the installation.
nodesPerMachine: 10

# The pod network: flannel, calico, gossip or weave.  Default: the cluster file's, or flannel.
# It cannot change after the installation.
network: ""
# The text of a cluster file without `nodes`: --set-file clusterFile=cluster.yaml
# It cannot change after the installation, unless the first machine rejects it.
clusterFile: ""
# The names of the plug-in networks in your image, which the cluster file may then select.
networkPlugins: []

# Build the image from the Dockerfile, and push it to a registry that your cluster can reach.
image:
  repository: podwire
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A Secret with the join token under the key `token`: 22 or more letters and digits.
# Default: create a random token, and keep it across upgrades.
existingSecret: ""

# Anyone who has the token and reaches this Service administers the emulated cluster.
service:
  type: ClusterIP
  port: 6444
  # For the types NodePort and LoadBalancer.  0 lets Kubernetes choose.
  nodePort: 0
  annotations: {}

# A volume for each pod.  The first machine's has the CA, the list of machines and the built-in etcd.
# The others have their nodes' files, including emulated persistent volumes.  Without volumes, a
# replaced pod loses these.
persistence:
  enabled: true
  size: 2Gi
  # Default: the default StorageClass.
  storageClass: ""

# An external etcd, which only the first machine must reach.  Default: the built-in etcd.
etcd:
  # Its URLs.  They cannot change after the installation.
  endpoints: []
  # A Secret with `ca.crt`, which verifies etcd's certificate.
  caSecret: ""
  # A Secret with the client certificate in `tls.crt` and `tls.key`.
  clientSecret: ""
  # A Secret with `username` and `password`.
  userSecret: ""

# The user and group of all pods.  null lets the platform assign them, as OpenShift does.
runAsUser: 65534

# The pod of the first machine.  `resources` overrides the requests that follow from the size.
first:
  resources: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}

# The pods that run nodes.
machine:
  resources: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  # Fields that replace those of the container's restricted security context.  Real images need
  # user namespaces: {privileged: true, allowPrivilegeEscalation: true}
  securityContext: {}
