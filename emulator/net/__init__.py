"""The emulated network: addresses, codecs, the Linux stack, and the transports between nodes.

- ``addr.py`` has the address type, an ``int``.  IPv6 has a tag above bit 127, so one dictionary
  holds both families.  JSON and msgpack carry addresses as text.
- ``wire/`` has the codecs for Ethernet, ARP, IPv4, IPv6, ICMP, NDP, UDP, TCP, VXLAN, IP in IP and
  pcapng.  Only these, GSO and the flow cache know header offsets.
- ``stack/`` is one node's Linux network stack, and ``aio/`` runs asyncio over its sockets.
- ``udp/`` is the link transport of processes.  ``sim/`` has the virtual-time event loop and its
  link transport.
- ``topology.py``, ``faults.py`` and ``events.py`` describe the machines, their faults and their
  changes.
"""
