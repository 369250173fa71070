"""Judges gossip routing on generated graphs and changes; the graph is the only ground truth.

``python -m tests.generated.routing --seeds 0:200`` runs the cases of these seeds on the protocol's
pure core, and ``--pods`` runs them on a cluster in virtual time.  ``limits.py`` has the numbers.

- A connected pair that carries traffic delivers within 5 s of a change or of its first packet (15 s
  above 30 nodes), on a shortest path, with the reply on the same path, and keeps doing so.  A link
  counts only if it works in both directions.
- A busy flow loses packets for at most 0.9 s after one death or one cut, on any graph.  The theme
  ``failover`` aims these at the flow's current path.
- In every theme, a flow's path changes at most 4 times for one change of the graph, and once more
  for each further link or node that changes with it.  A link whose delay varies allows two more,
  and a loss below 20 % one more in 10 s.
- A node that has been connected to an observer for that time is not listed as failed there.
- A dead node is failed everywhere about as quickly as in version 0.3.0.  One death in a full mesh
  causes no link updates.
- A link that loses 20 % or more is avoided within 60 s if a clean path exists, without flapping.
  Nodes that are connected only by links that lose 50 % or more are not judged.
- After a link has flapped for 20 s, a pair with a stable path delivers 95 % of the time.  Paths
  return to a link within 30 s of its last outage, and within the usual 5 s after a single one.
- The theme ``rapid`` makes each change before the network has converged after the previous one.
- Under uniform loss, the expected delivery is that of the shortest paths.
- Latency causes no detour, except a transient one when a round trip suddenly exceeds 0.6 s.
- With the metric ``latency``, which a fifth of the cases have, a path is instead the fastest one
  within 60 s, up to 25 % and 2 ms for each link, and then stays.  ``costs`` is the oracle for that.
- A relay that does not forward, and a link that drops only tunnel packets or only large ones, the
  *hidden faults*, are avoided within 10 s each.  Small packets still use a link with a low MTU if
  there is no other path.
- With jitter, narrow links or slow nodes, no path is the fastest.  A flow then has a good path 95 %
  of the time: one that delivers, and has no avoidable link with 20 % loss.  In the theme ``load``,
  a transfer fills the queues, and ``impaired`` adds one-way loss and corruption.  The usual
  criteria apply again 60 s after their end.
- In the theme ``narrow``, a flow at 70 % of its link's rate takes at most 1.2 times as long as
  without link tests, at the 95th percentile (``disturbance``).
- In half of the cases with ``--pods``, each flow also goes to the address of the target's node.
- A healthy cluster sends at most 10 % more packets and bytes than version 0.3.0.
- Every Meta and every datagram is within memberlist's size limits.

The summary also names the worst cases that passed: by outage, by delivery and by route changes.

``cases`` generates the ``changes`` to a ``graph``.  ``network`` runs the members on ``wires``, and
``traffic`` the pods' packets, those of a transfer within its ``window``.  ``runner`` applies each
step after ``aiming`` it, and ``referee`` has ``route_checks`` and ``member_checks`` compare the
nodes' tables with the graph, by the step's ``deadlines``.
``baseline`` has the measurements of version 0.3.0, and ``pods`` replaces ``network`` by a cluster.
``mutants`` has the defects with which tests show that the judge can fail.
``zoo`` is a separate command, which measures the round trips on real topologies.
"""
