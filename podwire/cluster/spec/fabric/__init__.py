"""The routed network of a cluster file with ``racks``, ``routers`` or ``links``.

``layout_fields`` reads these fields into a ``layout``.  ``machines`` then builds the network in
steps: ``racks`` expands racks into routers and links, ``subnets`` assigns addresses to the links,
``interfaces`` gives each machine its interfaces and gateways, and ``ipv6`` adds the second family.
"""
