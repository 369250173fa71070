"""The methods of a node's control channel: status, captures, probes and joined programs.

Subcommands, tests and the map call a node through ``NodeClient`` (``emulator/host/control/``), and
this package is the server.  It reports facts about one machine, from which ``podwire/diagnosis``
derives causes.  Start at ``handlers``, which imports most other modules on first use.

- ``state/``: the state of the kernel and the daemons, and where the two disagree.
- ``firewall/``: the traffic that iptables would drop.
- ``walk/``: imagined packets on the whole packet path.
- ``probing/``: real packets, for traces and captures.
- ``failures/``: the daemons' reasons, lost packets and recent changes.
- ``live/``: the map's feeds, and metrics.
- ``programs/``: programs of the host that have joined a pod or the node.
- ``tcp_ends``: resets connections.
"""
