"""The IP layers of a namespace: addresses, routes, neighbors, ICMP and fragments.

Each IP version has an ``IpLayer`` (``layer.py``), whose packet path is in ``path.py``.  The
``ipv4_*`` and ``ipv6_*`` modules add the differences to the base classes.  ``NetNs`` dispatches by
address, and creates the IPv6 layer on first use.
"""
