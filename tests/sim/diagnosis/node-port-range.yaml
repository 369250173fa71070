nodes: 2
dns: false
nodePortRange: 8000-8999
