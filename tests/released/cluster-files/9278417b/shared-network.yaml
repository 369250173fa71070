apiVersion: podwire.dev/v1alpha1
kind: Cluster
network:
  type: calico
  podCIDR: 10.70.0.0/16
  reservedCIDRs: [10.70.0.0/24]
  maxBlocksPerHost: 4
nodeNetwork: {shared: true, firstClient: 172.17.4.40}
controlPlane: {port: 8443}
kubelet: {clusterDNS: 10.3.0.53, clusterDomain: example.internal, maxPods: 40}
clients: 1
