nodes: 4
network: {type: gossip, metric: latency, flapHoldDown: 5s}
topology: {shape: ring, latency: 20ms}
