"""Calico's nodes form their full mesh with the protocol's minimum of connections and messages."""

from __future__ import annotations

import asyncio
import math
from collections import Counter

import podwire
from tests.support.bgp.mesh_counts import SESSION_MINIMUM, counting

NODES = 4
# Longer than bird's scan interval, and shorter than its keepalive interval.
SETTLE_S = 5


def test_a_session_takes_one_connection_and_no_redundant_message() -> None:
    events: list[str] = []

    async def main() -> Counter[str]:
        async with podwire.Cluster(nodes=NODES, network="calico", dns=False, time="virtual"):
            await asyncio.sleep(SETTLE_S)  # of virtual time
            return Counter(events)

    with counting(events.append):
        counts = podwire.run(main, time="virtual", seed=1)
    per_session = {what: counts[what] / math.comb(NODES, 2) for what in SESSION_MINIMUM}
    # With latency, a node's connections complete together.  It reads the first peer's OPEN before
    # it writes, but sends the other peers its OPEN and KEEPALIVE separately.  One node never dials.
    separate = 1 - (NODES - 1) / math.comb(NODES, 2)
    writes = SESSION_MINIMUM["socket writes"] + separate
    assert per_session == SESSION_MINIMUM | {"socket writes": writes}
    assert counts["reads of the routing table"] <= 2 * NODES
