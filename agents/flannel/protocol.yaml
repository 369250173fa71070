# The explanations of the map's protocol view.
summary: >-
  Each node leases a subnet in etcd, and renews the lease before it expires. It watches the other leases, and adds a
  route for each. The daemons send no messages to each other, so they detect no failures: the route to a stopped node
  stays until its lease expires.
terms: {unit: lease, healthy: in use, subnets: Leases}
messages: {}
