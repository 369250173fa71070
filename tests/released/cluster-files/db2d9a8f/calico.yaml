network:
  type: calico
  bfd: {interval: 200ms, multiplier: 5, graceful: true}
  bmp: "127.0.0.1:11019"
  mrtMessages: true
  birdDialect: 2
