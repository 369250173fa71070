"""Weave Net: a mesh whose peers learn routes by gossip and allocate addresses without a leader.

All pods share one Ethernet segment.  Each node runs a router, a peer of the mesh, which forwards
frames between the node's bridge and its neighbors.  Peers gossip their connections, so each one
knows the whole topology and can relay frames around a broken link.  They also gossip the ring,
which records the peer that owns each range of addresses.

The layout is that of every pod network (ARCHITECTURE.md, "Pod networks"):

- ``network.py`` is the entry point, and ``settings.py`` reads the cluster file.
- ``core/`` has the protocols: ``mesh/`` connects peers and forwards frames, ``ipam/`` maintains the
  ring, and ``gob/`` is the encoding of their messages.
- ``node/`` runs a peer on sockets (``daemon.py``), programs the bridge (``dataplane.py``) and
  connects pods (``pods.py``).  ``assembly.py`` combines them with the HTTP API and the policies.
  ``known_nodes.py`` follows the other nodes' addresses, and ``founding.py`` gets the first ring of
  separately started nodes.
- ``control_plane.py`` has the RBAC rules of Weave's pods.
- ``tools/`` has the steps of ``podwire demo``.
"""
