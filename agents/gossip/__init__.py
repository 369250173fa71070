"""The gossip network: nodes discover each other and each other's subnets without a central store.

Each node is a member of a SWIM cluster that is compatible with memberlist and serf.  It advertises
its pod subnets in its member tags, and routes the subnets of every live member into a tunnel.
Nodes also test their links and flood reports about broken ones, so that traffic takes a detour.

The layout is that of every pod network (ARCHITECTURE.md, "Pod networks"):

- ``network.py`` is the entry point, and ``settings.py`` reads the cluster file, with the help of
  ``protocol_fields.py`` for the fields that override a profile.
- ``core/`` is the protocol.  ``membership.py`` is one member, ``links/`` the link-state routing,
  ``routing.py`` the resulting routes to pods, ``node_routes.py`` those to the nodes' own addresses,
  and ``serf/`` adds events and queries.  The profiles and formulas, such as the suspicion timeout,
  are in ``core/settings.py``.  A node that begins alone finds the others with ``seeds.py`` and
  ``joiner.py``.
- ``node/`` runs a member on sockets (``daemon.py``), programs tunnels and routes
  (``dataplane.py``) and connects pods (``pods.py``).  ``assembly.py`` combines them, and
  ``policies.py`` adds the optional enforcement of NetworkPolicies.
- ``control_plane.py`` has the permissions for that.

Nothing runs in the control plane.  ``scenario.yaml`` has the steps of ``podwire demo``.
"""
