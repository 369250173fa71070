"""kube-proxy: turns Services and endpoints into a node's rules, of iptables or nftables.

kube-proxy forwards no packets.  It writes upstream's rules into the emulated kernel, whose
netfilter chooses an endpoint and translates the addresses.  A change rewrites only the rules of its
Service.  In iptables mode, endpoint chains are not built until a packet or a listing first needs
them.

Start at ``daemon.py``, or at ``core/modern.py`` for the rules themselves.  A change takes this
path:

1. ``daemon.py`` watches Services and EndpointSlices, and batches their changes (``core/pause.py``).
2. ``core/model.py`` parses them into service ports.  The ``Proxier`` of each IP version
   (``proxier.py``) records which ports have changed.
3. ``core/topology.py`` selects the endpoints.  The rules come from ``core/modern.py`` (iptables),
   ``core/release_1_5.py`` (iptables, as in Kubernetes 1.5) or ``core/nftables.py``.
4. ``core/writer.py`` or ``core/nftables_writer.py`` computes the edits, and ``iptables.py`` or
   ``nftables.py`` applies them.
5. ``core/conntrack.py`` finds the UDP entries that still lead to a removed endpoint.

``health.py`` serves health checks, and ``configuration.py`` reads kube-proxy's ConfigMap.  For
diagnosis, ``core/reasons.py`` finds the field of a Service that keeps a connection from working.
"""
