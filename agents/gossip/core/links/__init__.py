"""Routing around links that do not work: link state by exception.

Every node assumes a full mesh, and advertises only its exceptions.  A healthy cluster therefore
sends and computes nothing for routing.  docs/gossip.md explains the protocol.

- ``traffic`` notices neighbors that receive pod packets and send none back, from
  ``counters``.
- ``link`` decides from pings whether one link is up, lossy or down, and ``round_trip`` how long
  to wait for them; ``pinger`` sends them.
- ``monitor`` chooses the links to test, ``survey`` compares their loss, and ``tunnels`` tests the
  tunnels and the relays that carry traffic.
- ``alarm`` makes all nodes test their links at the same time after a large failure.
- ``flaps`` remembers the links that keep failing, and ``outages`` finds their short failures.
- ``advertiser`` collects the exceptions, and ``report`` is their format, a serf tag.
- ``flooding`` brings each update to every node, where random gossip would miss some, and
  ``digests`` finds the nodes that missed one anyway.  ``merges`` ends a partition.
- ``graph`` holds the reports of all nodes, and ``paths`` computes the shortest paths in it.
- ``earlier_release`` finds relays to nodes that advertise nothing.
- ``knowledge`` keeps SWIM from probing broken links, and ``accusations`` corrects its verdicts.
- ``router`` connects these parts with each other and with the membership protocol.

Nodes are identified by their member addresses here, because those fit into a bitmap.
"""
