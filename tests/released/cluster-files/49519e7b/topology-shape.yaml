apiVersion: podwire.dev/v1alpha1
kind: Cluster
nodes: 6
network: {type: gossip, networkPolicies: true}
topology: {shape: "random:0.5", seed: 2, loss: 1, latency: 20ms}
