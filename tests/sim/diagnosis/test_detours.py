"""What ``trace`` and ``diagnose`` report about paths through relays and about avoided links."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.diagnosis.core.causes import diagnose
from podwire.emulator.diagnosis.core.routing.detours import relays_between
from tests.support.cluster.detours import line, start_ends, until
from tests.support.cluster.diagnosis import evidence_of, sh

if TYPE_CHECKING:
    from podwire import Cluster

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
        await until(cluster, lambda found: relays_between(found, "node-0", "node-1"))
        await until(cluster, lambda found: relays_between(found, "node-1", "node-0"))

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
    await until(cluster, lambda found: not any(x["link_problems"] for x in found.nodes.values()))
    assert await cluster.diagnose() == []


@pytest.mark.podwire(time="virtual", nodes=3, network="gossip", dns=False)
async def test_reports_of_one_end_and_nodes_without_reports(podwire_cluster: Cluster) -> None:
    evidence = await evidence_of(podwire_cluster)

    def causes(reports: dict[str, str], detours: dict[str, str]) -> list[tuple[str, str]]:
        # The other nodes are of a release without these fields.
        old = ("link_problems", "member_list")
        nodes = {
            name: {key: value for key, value in node.items() if key not in old}
            for name, node in evidence.nodes.items()
        }
        nodes["node-0"] |= {"link_problems": reports, "detours": detours}
        return [(each.node, each.cause) for each in diagnose(evidence.with_facts(nodes=nodes))]

    link = "The link between node-0 and node-1"
    assert causes({}, {}) == []
    assert causes({"node-1": "lossy"}, {"node-1": "node-2"}) == [
        ("node-0", f"{link} loses many packets, so the pods' packets go through node-2.")
    ]
    ((_, cause),) = causes({"node-1": "no-tunnel"}, {})
    assert cause.startswith(f"{link} passes probes but no tunnel packets")
    assert cause.endswith("the pods' packets are lost there, as no detour exists.")
    ((node, cause),) = causes({"node-2": "no-forwarding"}, {})
    assert node == "node-2"
    assert cause.startswith("node-2 does not forward the packets of node-0")


@pytest.mark.podwire(time="virtual", nodes=3, network="gossip", dns=False)
async def test_dropped_probes_are_no_evidence_of_lost_pod_traffic(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_ends(cluster, "node-1")
    await sh(cluster, "node-1", "iptables -I INPUT -p udp --dport 7946 -j DROP")
    await until(cluster, lambda found: len(found.nodes["node-1"]["link_problems"]) == 2)
    assert (await cluster.trace("client", "web:80")).delivered
    (finding,) = await cluster.diagnose()
    assert finding.effects[0].endswith("none exists, and the pods' packets take the direct path.")
    assert finding.effects[0].startswith("2 links (node-0 – node-1 and node-1 – node-2) do not ")
    assert "lost" not in str(finding)


@pytest.mark.podwire(time="virtual", nodes=4, network="gossip", dns=False)
async def test_a_one_way_cut_with_a_detour_has_its_direction(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    async with cluster.cut("node-3", "node-0", one_way=True), cluster.cut("node-0", "node-2"):
        await until(cluster, lambda found: len(found.nodes["node-0"]["detours"]) == 2)
        assert sorted(each.problem for each in await cluster.diagnose()) == [
            "The link between node-0 and node-2 is cut",
            "The link between node-3 and node-0 is cut only in the direction from node-3 to node-0",
        ]


@pytest.mark.podwire(time="virtual", nodes=3, network="gossip", dns=False)
async def test_the_cuts_of_a_removed_node_are_not_reported(podwire_cluster: Cluster) -> None:
    async with podwire_cluster.cut("node-0", "node-2"):
        evidence = await until(podwire_cluster, lambda found: found.nodes["node-0"]["detours"])
    machines = tuple(each for each in evidence.topology.machines if each.name != "node-2")
    node_objects = [each for each in evidence.all("Node") if each["metadata"]["name"] != "node-2"]
    removed = evidence.with_facts(
        topology=replace(evidence.topology, machines=machines),
        nodes={name: node for name, node in evidence.nodes.items() if name != "node-2"},
        objects={**evidence.objects, "Node": node_objects},
    )
    assert [each.kind for each in diagnose(evidence)] == ["link-cut"]
    assert diagnose(removed) == []


@pytest.mark.podwire(time="virtual", nodes=4, network="gossip", dns=False)
async def test_the_crash_of_the_only_relay_ranks_above_the_cuts(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    async with line(cluster):
        async with cluster.crash("node-1/gossip"):
            await until(cluster, lambda found: not found.nodes["node-0"]["detours"])
            first, *others = await cluster.diagnose()
            assert first.kind == "daemon-crashed"
            assert "No other relay connects node-2 and node-3 with node-0." in first.effects
            assert {each.kind for each in others} == {"link-cut"}
        # The end of the line relays nothing.
        async with cluster.crash("node-3/gossip"):
            assert (await cluster.diagnose())[0].kind == "link-cut"
