apiVersion: podwire.dev/v1alpha1
kind: Cluster
network:
  type: gossip
  probeInterval: 2s
  probeTimeout: 300ms
  indirectProbes: 2
  suspicionMultiplier: 5
  gossipInterval: 100ms
  gossipFanout: 4
  retransmitMultiplier: 3
  pushPullInterval: 20s
  gossipToDeadTime: 15s
  lifeguard: {localHealth: false, dynamicSuspicion: false, buddySystem: false}
  behavior: memberlist
