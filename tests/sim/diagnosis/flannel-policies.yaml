nodes: 2
network: {type: flannel, networkPolicies: true}
