"""The BGP daemon of the routers in a cluster with racks or links.

``speakers`` runs one ``daemon`` for each IP version.  The protocol is that of ``agents/bird``;
the configuration comes from the topology (``core``), not from a file.
"""
