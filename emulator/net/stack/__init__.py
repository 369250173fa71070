"""The emulated Linux network stack: devices, IP, netfilter and sockets, without I/O.

Each node has one ``Kernel``, with a root namespace and one for each pod.  Daemons configure it as
they would configure Linux, and packets are real bytes that pass Linux's stages in Linux's order.  A
stage returns ``None`` or a ``Drop`` with its reason.  The clock and randomness are passed in, so
the same code runs in a process and in virtual time.

The layers, from a program down to the wire:

- ``sock/`` has TCP, UDP and ping sockets.  ``net/aio`` offers them to asyncio programs.
- ``ip/`` routes IPv4 and IPv6, and has ICMP, ARP, NDP and fragments.
- ``netfilter/`` has iptables, nftables, conntrack and NAT.  The IP path calls it through the
  interfaces in ``hooks.py``.
- ``devices/`` has veths, bridges, tunnels and the NIC (``devices/underlay.py``), through which
  packets leave for a link transport (``net/udp`` or ``net/sim``).

Start at ``kernel.py`` for the interface, and at ``netns.py``, which joins these layers.  Then
follow a packet through ``ip/path.py``.

For speed, ``flow_cache/`` replays the layers' decisions for later packets of a flow, and ``gso.py``
lets TCP send many segments as one packet.  ``hatch_build.py`` compiles the packet path, and records
digests of its sources, which ``podwire doctor`` checks.

For observation, ``capture.py`` copies frames, ``trace.py`` records the stages of a probe, and
``sandbox.py`` runs imagined packets without side effects.  ``show/`` formats the output of tools.

Each sysctl that ``sysctl.py`` lists has a script in ``tests/interop/net/sysctl_scripts.txt``.
"""
