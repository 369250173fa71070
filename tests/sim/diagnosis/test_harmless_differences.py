"""A kernel's difference is a note if connections are shown to work with it, and else a finding."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.diagnosis.core import causes
from tests.support.builders import pod
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", nodes=2, dns=False)

KEEP = "Keep it if it is intended."


async def verdicts(cluster: Cluster) -> list[tuple[str, str, bool]]:
    """Return the kind and node of each result, and whether it is a note that advises no change."""
    found = await cluster.diagnose(notes=True)
    assert all(each.is_note == (each.remedy == KEEP) for each in found), found
    return sorted((each.kind, each.node, each.is_note) for each in found)


async def lower_mtus(cluster: Cluster) -> None:
    for node in cluster.nodes:
        await sh(cluster, node, "ip link set eth0 mtu 1400; ip link del flannel.1")
        await sh(cluster, node, "systemctl restart flanneld")
    await asyncio.sleep(5)


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_smaller_mtu_is_a_note_only_if_all_nodes_have_it(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await lower_mtus(cluster)
    notes = [("mtu", "node-0", True), ("mtu", "node-1", True)]
    assert await verdicts(cluster) == notes
    await set_scene(cluster)
    assert await verdicts(cluster) == notes
    assert causes.diagnose(await evidence_of(cluster)) == []

    # TCP still works, but node-0 may now send datagrams that node-1 drops.
    await sh(cluster, "node-0", "ip link set eth0 mtu 1500")
    assert await verdicts(cluster) == [("mtu", "node-1", False)]


@pytest.mark.podwire(time="virtual", nodes=2, racks=2, clients=1, dns=False)
async def test_the_mtu_of_a_client_or_router_is_a_note_if_no_node_has_a_larger_one(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await lower_mtus(cluster)
    await set_scene(cluster)
    for name in ("client-0", "tor-0"):
        await sh(cluster, name, "ip link set eth0 mtu 1400")
    machines = "client-0", "node-0", "node-1", "tor-0"
    assert await verdicts(cluster) == [("mtu", name, True) for name in machines]

    await sh(cluster, "client-0", "ip link set eth0 mtu 1300")
    assert [(each.kind, each.node) for each in await cluster.diagnose()] == [("mtu", "client-0")]


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_an_mtu_that_the_next_pod_exceeds_is_a_finding(podwire_cluster: Cluster) -> None:
    for node in podwire_cluster.nodes:
        await sh(podwire_cluster, node, "ip link set eth0 mtu 1400")
    (finding,) = await podwire_cluster.diagnose(notes=True)
    assert (finding.kind, finding.node, finding.is_note) == ("mtu", "node-0", False)
    assert "node-1's eth0 has MTU 1400 instead of 1500." in finding.effects


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_an_mtu_that_stalls_an_established_connection_is_a_finding(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    # Unlike the node's daemons, a command does not reconnect.
    watch = asyncio.create_task(cluster.exec("node-1", "kubectl", "get", "pods", "-w", "-o=json"))
    await asyncio.sleep(1)
    await lower_mtus(cluster)
    large = pod("large", "node-1")
    large["metadata"]["annotations"] = {"text": "x" * 3000}
    await cluster.apply(large)
    await asyncio.sleep(5)
    assert ("mtu", "node-1", False) in [
        (each.kind, each.node, each.is_note) for each in await cluster.diagnose()
    ]
    drops = (await evidence_of(cluster)).nodes["node-1"]["history"]["drops"]
    assert {each["reason"] for each in drops if each["arrived_at"] == "eth0"} == {"too_big"}

    # A sender that has missed its next retransmission has given up.
    for silence_s, is_stalled in ((1, True), (60, False)):
        evidence = await evidence_of(cluster)
        history = evidence.nodes["node-1"]["history"]
        history["now"] = max(each["last"] for each in history["drops"]) + silence_s
        found = [(each.kind, each.node) for each in causes.diagnose(evidence)]
        assert (("mtu", "node-1") in found) == is_stalled

    # Nor does it matter if the receiver is gone, like a pod that has been replaced.
    evidence = await evidence_of(cluster)
    history = evidence.nodes["node-1"]["history"]
    history["now"] = max(each["last"] for each in history["drops"]) + 1
    for drop in history["drops"]:
        drop["source" if drop["is_reply"] else "destination"] = "10.2.250.250"
    assert ("mtu", "node-1") not in [(each.kind, each.node) for each in causes.diagnose(evidence)]
    watch.cancel()


async def test_a_missing_default_route_is_a_note_if_others_replace_it(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-0", "ip route del default")
    assert await verdicts(cluster) == [("no-default-route", "node-0", False)]
    for half in ("0.0.0.0/1", "128.0.0.0/1"):
        await sh(cluster, "node-0", f"ip route add {half} via 172.17.4.1")
    assert await verdicts(cluster) == [("no-default-route", "node-0", True)]
    # Without walks, nothing proves that.
    assert [each.kind for each in causes.diagnose(await evidence_of(cluster))] == [
        "no-default-route"
    ]


@pytest.mark.podwire(time="virtual", nodes=3, dns=False)
async def test_an_overriding_route_is_a_note_only_for_addresses_that_it_reaches(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await asyncio.sleep(5)
    nodes = (await evidence_of(cluster)).nodes
    near, far, relay = (nodes[name]["subnets"][0].partition("/")[0] for name in cluster.nodes)
    detour = f"/25 via {relay} dev flannel.1 onlink"
    await sh(cluster, "node-0", f"ip route add {far}{detour}")
    # The relay's firewall drops the replies to requests that it has not seen.
    assert await verdicts(cluster) == [("shadow-mismatch", "node-0", False)]
    await sh(cluster, "node-1", f"ip route add {near}{detour}")
    assert (await cluster.trace("client", "w1:80")).delivered
    notes = [("shadow-mismatch", "node-0", True), ("shadow-mismatch", "node-1", True)]
    assert await verdicts(cluster) == notes

    # The next pod on node-2 would be unreachable.
    await sh(cluster, "node-0", f"ip route add blackhole {relay.removesuffix('0')}128/25")
    assert await verdicts(cluster) == [("shadow-mismatch", "node-0", False), *notes]


async def test_a_rule_for_the_address_of_a_vpn_overrides_nothing(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-0", "ip link add wg0 type dummy; ip link set wg0 up")
    await sh(cluster, "node-0", "ip addr add 10.99.0.1/24 dev wg0")
    await sh(cluster, "node-0", "ip route add default dev wg0 table 100")
    await sh(cluster, "node-0", "ip rule add from 10.99.0.0/24 lookup 100")
    assert await verdicts(cluster) == []

    address = (await cluster.get("pod/client"))["status"]["podIP"]
    await sh(cluster, "node-0", f"ip rule add from {address} lookup 100")
    assert await verdicts(cluster) == [("shadow-mismatch", "node-0", False)]


async def test_flushed_rules_are_a_finding_if_something_will_need_them(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-0", "iptables -F KUBE-FORWARD")
    assert await verdicts(cluster) == [("rules-mismatch", "node-0", True)]
    await sh(cluster, "node-0", "iptables -t nat -F KUBE-SERVICES")
    assert await verdicts(cluster) == [("rules-mismatch", "node-0", False)]


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, era="2017")
async def test_hairpin_mode_that_is_off_by_design_matters_once_a_pod_needs_it(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    (note,) = await cluster.diagnose(notes=True)
    assert (note.kind, note.node, note.is_note) == ("hairpin-off", "node-1", True)

    address = (await cluster.get("service/web"))["spec"]["clusterIP"]
    assert (await cluster.exec("w1", "curl", "-m", "2", address)).exit_code
    (finding,) = await cluster.diagnose()
    assert "hairpin mode off" in finding.cause


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_trace_finds_that_large_responses_of_the_api_server_are_lost(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply(pod("client", "node-0"))
    await cluster.wait("pod/client")
    assert (await cluster.trace("client", "10.3.0.1:443")).delivered
    await sh(cluster, "node-0", "ip link set eth0 mtu 1400")
    trace = await cluster.trace("client", "10.3.0.1:443")
    assert not trace.delivered
    assert "dropped at node-0's eth0" in trace.cause


@pytest.mark.podwire(time="virtual", nodes=2, network="calico", dns=False)
async def test_a_common_mtu_stays_a_note_while_a_session_is_down_for_another_reason(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    for node in cluster.nodes:
        await sh(cluster, node, "ip link set eth0 mtu 1400; systemctl restart felix")
    await sh(cluster, "node-1", "systemctl stop bird")
    await asyncio.sleep(30)
    assert "mtu" not in [each.kind for each in await cluster.diagnose()]


@pytest.mark.podwire(time="virtual", nodes=2, racks=2, dns=False)
async def test_a_common_mtu_is_not_blamed_for_another_device(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await lower_mtus(cluster)
    await cluster.apply(pod("client", "node-0"))
    await cluster.wait("pod/client")
    await sh(cluster, "node-0", "ip link set mgmt0 mtu 1290")
    trace = await cluster.trace("client", "10.3.0.1:443")
    assert trace.remedy.endswith("ip link set mgmt0 mtu 1500")
