"""What ``trace`` and ``diagnose`` report about paths through relays and about avoided links."""

from __future__ import annotations

import re
from functools import partial
from typing import TYPE_CHECKING

import pytest

from podwire.diagnosis.core.routing.detours import relays_between
from tests.support.cluster.detours import line, start_ends, until_evidence
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from podwire import Cluster
    from podwire.diagnosis.core.model.evidence import Evidence

pytestmark = pytest.mark.slow

NODE_1 = "172.17.4.202"


@pytest.mark.podwire(time="virtual", nodes=10, network="gossip", dns=False)
async def test_a_line_shows_every_relay_and_is_one_finding(podwire_cluster: Cluster) -> None:
    cluster, relays = podwire_cluster, [f"node-{number}" for number in range(1, 9)]
    await start_ends(cluster, "node-9")
    async with line(cluster):
        traced = await cluster._machines.trace(
            cluster._api.client, "default", "client", "web:80", False, False, 0
        )
        assert (traced.delivered, traced.cause) == (True, "")
        assert traced.to_json()["relays"] == {"request": relays, "reply": relays[::-1]}
        hops = re.findall(r"relay +(\S+) +forwards it to (\S+):", traced.text())
        assert hops == list(zip(relays, [*relays[1:], "node-9"], strict=True))
        assert cluster._machines._node("node-0").node.services.pods.faults() == [
            "node-2, node-3, node-4 and 5 more are reachable with node-1 as first relay"
        ]
        (finding,) = await cluster.diagnose()
        assert finding.cause == (
            "36 links (node-0 – node-2, node-0 – node-3, node-0 – node-4 and 33 more) are cut, "
            "so the pods' packets go through node-1 and 7 other machines."
        )
        assert finding.effects == (
            "The longest detour, from node-0 to node-9, goes through 8 relays "
            "(node-1, node-2, ..., node-8).",
        )


@pytest.mark.podwire(time="virtual", nodes=4, network="gossip", ip_family="dual", dns=False)
async def test_a_loss_at_a_relay_is_not_blamed_on_the_cut_links(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_ends(cluster, "node-3")
    async with line(cluster):
        assert cluster._machines._node("node-0").node.services.pods.faults() == [
            "node-2 is reachable through node-1: no response on the direct link",
            "node-3 is reachable through node-1 and node-2: no response on the direct link",
        ]
        await sh(cluster, "node-2", "iptables -I FORWARD -p tcp --sport 80 -j DROP")
        trace = await cluster.trace("client", "web:80")
        assert "node-2's firewall drops" in trace.cause
        assert "SYN-ACK from node-3: dropped" in trace.text
        await sh(cluster, "node-2", "iptables -D FORWARD 1")
        await sh(cluster, "node-1", "iptables -I FORWARD -p tcp --sport 80 -j DROP")
        trace = await cluster.trace("client", "web:80")
        assert "SYN-ACK from node-3 through node-2: dropped" in trace.text


@pytest.mark.podwire(time="virtual", nodes=3, network="gossip", dns=False)
async def test_links_that_no_injected_fault_breaks(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_ends(cluster, "node-1")
    detour = "so the pods' packets go through node-2."

    async def until_rerouted() -> None:
        await until_evidence(cluster, lambda found: relays_between(found, "node-0", "node-1"))
        await until_evidence(cluster, lambda found: relays_between(found, "node-1", "node-0"))

    await sh(cluster, "node-0", f"iptables -I INPUT -s {NODE_1} -j DROP")
    await until_rerouted()
    (finding,) = await cluster.diagnose()
    assert (finding.kind, finding.node) == ("firewall-drop", "node-0")
    assert finding.cause.endswith(detour)
    broken = "The link between node-0 and node-1 does not pass the nodes' probes"
    assert finding.effects == (f"{broken}.",)
    assert finding.replaced_kinds == ("link-broken",)

    # No check finds this route.
    await sh(cluster, "node-0", f"ip route add blackhole {NODE_1}/32; iptables -D INPUT 1")
    (finding,) = await cluster.diagnose()
    assert (finding.kind, finding.cause) == ("link-broken", f"{broken}, {detour}")

    await sh(cluster, "node-0", f"ip route del {NODE_1}/32")
    await until_evidence(
        cluster, lambda found: not any(x["link_problems"] for x in found.nodes.values())
    )
    assert await cluster.diagnose() == []


def has_no_path_to_node_1(node: str, evidence: Evidence) -> bool:
    state = evidence.nodes[node]
    return "node-1" in state["link_problems"] and not state["detours"]


@pytest.mark.podwire(time="virtual", nodes=3, network="gossip", dns=False)
async def test_dropped_probes_are_no_evidence_of_lost_pod_traffic(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_ends(cluster, "node-1")
    await sh(cluster, "node-1", "iptables -I INPUT -p udp --dport 7946 -j DROP")
    await until_evidence(cluster, lambda found: len(found.nodes["node-1"]["link_problems"]) == 2)
    # Until both peers have noticed, one of them takes the other for a relay.
    for peer in ("node-0", "node-2"):
        await until_evidence(cluster, partial(has_no_path_to_node_1, peer))
    assert (await cluster.trace("client", "web:80")).delivered
    (finding,) = await cluster.diagnose()
    assert finding.effects[0].endswith("none exists, and the pods' packets take the direct path.")
    assert finding.effects[0].startswith("2 links (node-0 – node-1 and node-1 – node-2) do not ")
    assert "lost" not in str(finding)
