"""The messages between the user's pods, which show in a report why a test failed.

A message is what a program writes to a socket, not a packet.  While a test runs in virtual time:

- ``recorder`` observes the containers, their sockets and the kernels' drops.  ``streams`` follows
  the bytes of TCP connections, ``datagrams`` UDP, ``lookups`` DNS, and ``resolutions`` what waits
  for ARP.
- ``preview`` reduces each message to one safe line, and ``history`` keeps a bounded number of them.

After a failure, pure code turns the history into text:

- ``entries`` orders the messages and the faults causally, and describes what happened to each.
- ``selection`` folds repetitions, and chooses the entries that fit on a screen.
- ``text`` formats them, with the times of ``timescale``, which the whole report uses.

The recorder observes sockets (``net/stack/sock/observer.py``) because a capture would bypass the
flow cache.

A message can wait for ARP.  If a fault drops an ARP request or its reply, the request is repeated
after a second.  Even a cut of 10 ms can therefore delay a first connection that long.  The same
holds for IPv6's neighbor discovery.

The list omits pods in ``kube-system`` or with ``hostNetwork``, and connections with nodes or the
API server.  A packet that vanishes without a record, as on the way to a node without power, has no
cause in the list.  Neither have the effects of a hung node, or of a cut between nodes on Weave.  On
IPv6, the sending and the delivery of identical UDP datagrams can be paired wrongly.
"""
