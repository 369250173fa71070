"""Routing around links that do not work: link state by exception.

Every node assumes a full mesh of ordinary links, and advertises only its exceptions.  Nodes are
identified by their member addresses here, because those fit into a bitmap.

**Tests.**  A hint only starts a test (``monitor``, ``pinger``).  Hints are a missed probe, users'
packets without a response (``traffic``, ``counters``), and another node's report.  The test's pings
decide whether the ``link`` is up or down, sooner with a ``witness``.  ``retests`` keeps pinging the
links that are down, and ``states`` decides which of them are advertised.

``tunnels`` tests the tunnels and the relays that carry pod packets in the same way.  Where
responses are missing, ``sizes`` sends full-sized pings; a link that drops only those is lossy.

**Cost.**  The ``estimator`` of a link reduces its round trip, its loss and its outages to one
``Cost``.  While an estimate is uncertain, the ``sampler`` sends further pings, within one budget.

**Timeouts.**  ``policy`` has the timers.  If processes wait for the CPU, a node expects late
answers: its ``patience`` rises above 1, and multiplies the timeouts and most pauses.  With much of
it, the host is *busy*, and the node does not hurry a verdict or notify through witnesses.  If the
node has waited itself, it is *starved*, and measures neither latency nor outages.

**Paths.**  ``advertiser`` puts the exceptions into a serf tag (``report``).  ``flooding`` brings it
to every node, and ``digests`` finds those that missed it.  ``graph`` holds all reports, and
``paths`` computes the cheapest paths.

**SWIM.**  ``router`` connects all this with the membership.  ``knowledge`` keeps probes off broken
links.  ``accusations`` corrects outdated verdicts, and makes paths avoid relays that may have died.

**Invariants.**

1. A healthy, idle mesh sends and computes nothing for routing, unless paths follow latency.
2. A late ack is an ack.  A sudden delay can take a link down until the ack arrives, but is no
   outage.  It counts as loss only if a later ping has overtaken it by about a timeout.
3. In a full mesh, the death of up to three nodes causes no link report.
4. Random loss is first advertised when another link has proven clean, because a detour would
   multiply uniform loss.
5. Neither a cost nor a fresh verdict disconnects: the link serves if there is no other path.
6. Nodes that have the same reports and avoid the same relays choose the same paths, in both
   directions.  Until they do, packets can loop.
"""
