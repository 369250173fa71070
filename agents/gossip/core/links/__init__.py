"""Routing around links that do not work: link state by exception.

Every node assumes a full mesh of ordinary links, and advertises only its exceptions.  Nodes are
identified by their member addresses here, because those fit into a bitmap.

**Tests.**  A hint only starts a test (``monitor``, ``pinger``).  Hints are a missed probe, users'
packets without a response (``traffic``, ``counters``), and another node's report.  The test's pings
decide whether the ``link`` is up or down.  One that the topology lacks is always down.

- *Down* after a timeout without an ack.  Half of that is enough if the two ends can talk through a
  third node and neither hears the other, which no stall or moderate delay explains (``witness``).
- *Up* after several acks in a row.  ``retests`` keeps pinging the links that are down.

**Sweeps.**  Links rarely break alone, so a silent link makes its node test all of its links: a
*sweep*.  The node's report waits for the end of it.  When pod traffic stops, *spot checks* of a few
other links start the sweep sooner.  A sweep that finds many silent links raises an ``alarm``, which
makes all nodes sweep.

**What is advertised.**  A link also goes down when its peer dies, which SWIM broadcasts anyway.  So
the ``monitor`` distinguishes three kinds of links that are down:

- *Withheld*: not advertised, while SWIM probes the peer.
- *Confirmed*: advertised, because the peer has given a sign of life, more links are silent than a
  few deaths explain, or another node's pings through this one have failed there.  A newly confirmed
  link takes the withheld ones with it.
- *Urgent*: advertised although the peer may be dead, because it is a relay or there is no witness.

``tunnels`` tests the tunnels and the relays that carry pod packets in the same way.  Where
responses are missing, ``sizes`` sends full-sized pings; a link that drops only those is lossy.

**Cost.**  The fate of a link's pings goes to its ``estimator``, which keeps three values, and
quantizes them with hysteresis into one ``Cost``:

- the *round trip*, which is the metric if paths follow latency, and can make the link slow;
- the *loss*, a moving average, which makes the link lossy;
- a *penalty* for an outage, which runs out.  Another outage before then makes the link flapping.

While an estimate is uncertain, the ``sampler`` sends further pings, from one budget for each node.
It holds the cost of a link whose round trip keeps moving, which is the sign of load (``queues``).

**Timeouts.**  ``policy`` has the timers.  Known loss extends a link's timeout, and so do its recent
round trips and a delay that was mistaken for a cut (``round_trip``).  A process that has waited for
the CPU expects late answers: its ``patience`` rises above 1, and multiplies the timeouts and most
pauses.  With much of it, the host is *busy*, and the node does not measure latency, notify through
witnesses or start an alarm.

**Paths.**  ``advertiser`` puts the exceptions into a serf tag (``report``).  ``flooding`` brings it
to every node, ``digests`` finds those that missed it, and ``merges`` ends a partition.  ``graph``
holds all reports, and ``paths`` computes the cheapest paths.  If a node has none, a link that only
one end reports as down is the last resort.

**SWIM.**  ``router`` connects all this with the membership.  ``knowledge`` keeps probes off broken
links.  ``accusations`` corrects outdated verdicts, gives suspects behind slow links more time, and
makes paths avoid the relays that may have died.

**Invariants.**

1. A healthy, idle mesh sends and computes nothing for routing, unless paths follow latency.
2. A late ack is an ack.  A sudden delay can take a link down until the ack arrives, but is no
   outage.  It counts as loss only if a later ping has overtaken it by about a timeout.
3. In a full mesh, the death of up to three nodes causes no link report.
4. Random loss is first advertised when another link has proven clean, because a detour would
   multiply uniform loss.
5. A cost never disconnects: a link that is up serves if there is no better path.
6. Nodes that have the same reports and avoid the same relays choose the same paths, in both
   directions.  Until they do, packets can loop.
"""
