"""The hub: a cache and multiplexer between the nodes of one machine and the servers.

It exists so that the first machine need not serve every node separately.  It has one connection to
the API server and one to etcd, and serves lists, watches and large reads from memory after
confirming that its copy is up to date.  The API server still authorizes each node, so RBAC,
partitions and outages have the same effects as on one machine.

A single change in etcd is delivered immediately.  A series of changes arrives in batches, whose
interval grows with the number of nodes on the machine: up to 40 ms for each node, and at most 4 s.
"""
