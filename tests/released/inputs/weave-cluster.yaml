apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: {type: weave, podCIDR: 10.80.0.0/16, password: stored}
kubeProxy: {mode: nftables}
nodes: 2
