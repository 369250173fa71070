"""The BGP daemon of the routers in a cluster with racks or links.

``speakers`` runs one ``daemon`` for each IP version.  The protocol is that of ``agents/bird``;
the configuration comes from the topology (``core``), not from a file.

The daemon is the unit ``bird``.  It dials other routers, and configures a node's session from that
node's OPEN.  All sessions use the emulated wire (``agents/bird/wire_speaker.py``).  A cluster's
start ends when all routers are idle twice in a row
(``podwire/cluster/supervisor/convergence.py``).

For a real routing daemon, ``emulator/host/linux/router_link.py`` creates one device per link, and
copies the daemon's routes into the emulated kernel.
"""
