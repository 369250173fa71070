network: {type: weave, podCIDR: 10.80.0.0/16, joining: inOrder, seed: 7, password: secret, mtu: 1300}
dns: false
era: "2018"
