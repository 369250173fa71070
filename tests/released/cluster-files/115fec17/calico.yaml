network:
  type: calico
  podCIDR: 10.50.0.0/16
  blockSize: 28
  vxlanMode: CrossSubnet
  natOutgoing: false
  asNumber: 64999
  nodeToNodeMesh: false
  bgpPort: 1791
  bfd: {interval: 200ms, multiplier: 5, graceful: true}
  bmp: 127.0.0.1:11019
  mrtMessages: true
  birdDialect: 2
nodes: 5
