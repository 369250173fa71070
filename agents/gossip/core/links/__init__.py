"""Routing around links that do not work: link state by exception.

Every node assumes a full mesh of ordinary links, and advertises only its exceptions.  Nodes are
identified by their member addresses here, because those fit into a bitmap.

**States.**  A link is up or down (``link``).  One that the topology lacks is always down.

**Evidence.**  A hint only starts a test (``monitor``, ``pinger``).  Hints are a missed probe, pod
packets without a response (``traffic``, ``counters``), another node's report, and the failure of
other links (``alarm``).  The test's pings decide:

- *Down* after a timeout without an ack.  Half of that is enough if the two ends can talk through a
  third node and neither hears the other, which no stall or moderate delay explains (``witness``).
- *Up* after several acks in a row (``retests``).  ``policy`` has the timers of both.

``tunnels`` applies the same test to the tunnels and the relays that carry pod packets.  It also
sends full-sized pings where responses are missing; a link that drops only those counts as lossy.

**Cost.**  The fate of every ping goes to the link's ``estimator``, which keeps three values, and
quantizes them with hysteresis into one ``Cost``:

- the *round trip*, whose recent peak also extends the timeout (``round_trip``);
- the *loss*, a moving average, which makes the link lossy;
- a *penalty* for an outage, which runs out.  Another outage before then makes the link flapping.

While an estimate is uncertain, the ``sampler`` sends further pings, from one budget for each node.
It holds the cost of a link whose round trip keeps moving, which is the sign of load (``queues``).

**Paths.**  ``advertiser`` puts the exceptions into a serf tag (``report``).  ``flooding`` brings it
to every node, ``digests`` finds those that missed it, and ``merges`` ends a partition.  ``graph``
holds all reports, and ``paths`` computes the cheapest paths.  ``router`` connects all this with
SWIM: ``knowledge`` keeps its probes off broken links, and ``accusations`` corrects its verdicts.

**Invariants.**

1. A healthy, idle mesh sends and computes nothing for routing, unless paths follow latency.
2. A late ack is an ack: delay is never counted as loss or as an outage.
3. SWIM broadcasts the death of a few nodes.  That causes a link report only at a neighbor that used
   one as a relay, or has no witness for its link.
4. Loss is advertised only if another link is clean, because a detour would multiply uniform loss.
5. A cost never disconnects: a link that is up serves if there is no better path.
6. Nodes with the same reports choose the same paths, in both directions.
"""
