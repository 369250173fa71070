"""``diagnose`` reports the connections that fail, and shares its findings with ``trace``."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis import trials
from podwire.diagnosis.core import causes
from podwire.diagnosis.core.flows import flow_plan
from podwire.diagnosis.core.flows.flow_plan import planned_flows
from podwire.diagnosis.walker import Walker
from podwire.emulator.host.control.node import NodeClient
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster
    from podwire.diagnosis.core.model.attempt import Flow

pytestmark = pytest.mark.podwire(time="virtual", nodes=3)


async def test_a_rule_against_one_port_is_one_finding_with_the_remedy_of_the_trace(
    podwire_cluster: Cluster,
) -> None:
    await set_scene(podwire_cluster)
    await sh(podwire_cluster, "node-0", "iptables -I FORWARD -p tcp --dport 80 -j DROP")
    (finding,) = await podwire_cluster.diagnose()
    assert (finding.kind, finding.node) == ("firewall-drop", "node-0")
    assert finding.remedy == (await podwire_cluster.trace("client", "web:80")).remedy


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_the_second_look_walks_only_the_flows_that_have_failed(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)
    address = (await podwire_cluster.get("pod/w1"))["status"]["podIP"]
    await sh(podwire_cluster, "node-0", f"ip route add blackhole {address}")
    paths_of = Walker.paths_of
    walks: Counter[Flow] = Counter()
    failed: set[Flow] = set()

    async def counting(walker: Walker, flows: list[Flow]) -> object:
        paths = await paths_of(walker, flows)
        walks.update(flows)
        failed.update(path.flow for path in paths if not path.works)
        return paths

    # The trials of the cause and its remedy have their own walks.
    monkeypatch.setattr(trials, "Walker", type("Uncounted", (Walker,), {"paths_of": paths_of}))
    monkeypatch.setattr(Walker, "paths_of", counting)
    (finding,) = await podwire_cluster.diagnose()
    assert "blackhole" in finding.cause
    assert min(walks[flow] for flow in failed) > 1
    assert {walks[flow] for flow in walks.keys() - failed} == {1}


async def test_a_loss_that_nothing_explains_is_reported_with_its_place(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)
    await sh(podwire_cluster, "node-0", "iptables -t raw -I PREROUTING -p tcp --dport 80 -j DROP")
    monkeypatch.setattr(causes, "EXPLAINERS", ())
    monkeypatch.setattr(causes, "CHECKS", ())
    (finding,) = await podwire_cluster.diagnose()
    assert (finding.kind, finding.node) == ("traffic-lost", "node-0")
    assert "from client to Service web" in finding.cause


async def test_a_trace_without_a_cause_has_the_finding_of_the_checks(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)
    await podwire_cluster.apply(service("typo", "wbe"))
    await podwire_cluster.apply(service("other", "nothing"))
    monkeypatch.setattr(causes, "EXPLAINERS", ())
    trace = await podwire_cluster.trace("client", "service/typo:80")
    findings = await podwire_cluster.diagnose()
    assert [trace.cause] == [each.cause for each in findings if each.subject.name == "typo"]


async def test_a_sample_has_every_pod_service_and_pair_of_nodes(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)
    names = [f"s{number}" for number in range(12)]
    for number, name in enumerate(names):
        await podwire_cluster.apply([pod(name, f"node-{number % 3}"), service(name)])
    for name in names:
        await podwire_cluster.wait(f"service/{name}", "served")
    evidence = await evidence_of(podwire_cluster)
    complete = planned_flows(evidence)
    monkeypatch.setattr(flow_plan, "MAX_COMBINATIONS", 1)
    sample = planned_flows(evidence)
    assert len(sample) < len(complete) / 4
    assert {each.source for each in sample} == {each.source for each in complete}
    assert {each.address for each in sample} == {each.address for each in complete}
    pods = evidence.pods_by_address
    pairs = {(e.node, pods[e.address]["spec"]["nodeName"]) for e in sample if e.address in pods}
    assert len(pairs) == 3 * 3


async def test_a_rule_against_one_of_many_services_is_found_on_any_node(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)
    monkeypatch.setattr(flow_plan, "MAX_COMBINATIONS", 1)
    address = (await podwire_cluster.get("service/web"))["spec"]["clusterIP"]
    for node in podwire_cluster.nodes:
        await sh(podwire_cluster, node, f"iptables -t raw -I OUTPUT -d {address} -j DROP")
        assert [each.node for each in await podwire_cluster.diagnose()] == [node]
        await sh(podwire_cluster, node, "iptables -t raw -D OUTPUT 1")


@pytest.mark.podwire(time="virtual", nodes=2, network="calico", ip_family="ipv6")
async def test_a_pods_address_on_its_node_is_a_finding(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    address = (await cluster.get("pod/client"))["status"]["podIP"]
    # The node takes the replies to its pod, but its own connections from that address work.
    await sh(cluster, "node-0", f"ip addr add {address}/128 dev lo nodad")
    assert [each.kind for each in await cluster.diagnose()] == ["stray-address"]
    await sh(cluster, "node-0", f"ip addr del {address}/128 dev lo")
    assert await cluster.diagnose() == []


@pytest.mark.podwire(time="virtual", nodes=2, racks=2, network="calico")
async def test_an_unusual_state_that_loses_packets_is_no_note(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    evidence = await evidence_of(cluster)
    address = (await cluster.get("pod/w1"))["status"]["podIP"]
    netns = evidence.owners[address].namespace["name"]
    await sh(cluster, "node-1", f"ip netns exec {netns} ip link set eth0 mtu 9000")
    (finding,) = await cluster.diagnose()
    assert "MTU 9000" in finding.cause


async def test_a_loss_is_reported_even_if_its_steps_are_unavailable(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)
    await sh(podwire_cluster, "node-0", "iptables -t raw -I PREROUTING -p tcp --dport 80 -j DROP")
    walk = NodeClient.walk

    async def without_steps(client: NodeClient, *args: Any, records: bool, **more: Any) -> object:
        if records:
            raise TimeoutError
        return await walk(client, *args, records=records, **more)

    monkeypatch.setattr(NodeClient, "walk", without_steps)
    assert [each.kind for each in await podwire_cluster.diagnose()] == ["traffic-lost"]


async def test_a_machine_that_fails_to_follow_connections_is_a_note(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await set_scene(podwire_cluster)

    async def fail(*_: object, **__: object) -> None:
        raise TimeoutError

    monkeypatch.setattr(NodeClient, "walk", fail)
    found = await podwire_cluster.diagnose(notes=True)
    notes = [each for each in found if each.kind == "not-checked"]
    assert {each.node for each in notes} >= {"node-0", "node-1", "node-2"}
    assert all(each.is_note and "no response within" in each.cause for each in notes)
