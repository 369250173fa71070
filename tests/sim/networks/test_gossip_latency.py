"""With the metric ``latency``, pods' packets take the fastest path, and the tools say so."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from podwire.map.core.details import _detours_table
from tests.support.cluster.detours import start_ends, until_evidence
from tests.support.cluster.diagnosis import evidence_of

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

NETWORK = {"type": "gossip", "metric": "latency"}
REASON = r"the fastest path \(round trip \d ms, direct \d+ ms\)"


@pytest.mark.podwire(time="virtual", nodes=3, file={"network": NETWORK}, dns=False)
async def test_a_faster_relay_is_explained_and_is_no_fault(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_ends(cluster, "node-2")
    async with cluster.impair("node-0", "node-2", delay="20ms"):
        before = [finding.kind for finding in await cluster.diagnose()]
        await until_evidence(
            cluster, lambda found: sum(len(x["detours"]) for x in found.nodes.values()) == 2
        )
        traced = await cluster._machines.trace(
            cluster._api.client, "default", "client", "web:80", False, False, 0
        )
        assert (traced.delivered, traced.cause) == (True, "")
        assert traced.to_json()["relays"] == {"request": ["node-1"], "reply": ["node-1"]}
        assert re.search(f"through node-1: {REASON}", traced.text())
        assert re.search(REASON, str(_detours_table("node-0", await evidence_of(cluster))))
        assert cluster._machines._node("node-0").node.services.pods.faults() == []
        assert [finding.kind for finding in await cluster.diagnose()] == before
    await until_evidence(cluster, lambda found: not any(x["detours"] for x in found.nodes.values()))
    assert not await cluster.diagnose()
