"""Which machines count as failed, and what their findings state."""

from __future__ import annotations

import pytest

from podwire import Depth
from podwire.cluster.client.outages import ended
from podwire.cluster.state.start_records import Container
from podwire.diagnosis.core.diffs.layout import remedy_lines
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.emulator.base.tls.failures import TlsFailure
from podwire.emulator.net.topology import Topology
from tests.support.diagnosis.evidence import cluster, machine, node_object, topology
from tests.support.diagnosis.obstacles import causes_of, facts

SILENT = {"node-1": "connection refused"}


def test_a_healthy_cluster_has_no_obstacle() -> None:
    assert obstacles(cluster()) == []


def test_a_silent_machine_breaks_everything_and_the_reason_is_its_effect() -> None:
    (found,) = obstacles(cluster("node-0", silent=SILENT, healable=frozenset(SILENT)))
    assert facts(found) == {
        "kind": "machine-down",
        "depth": Depth.MACHINE,
        "cause": "node-1 does not respond, so it and its pods are unreachable.",
        "remedy": "Start or resume its process; its log may say why: podwire logs node-1",
        "effects": ["connection refused"],
        "node": "node-1",
        "breaks": Breaks.EVERYTHING,
        "nodes": {"node-1"},
    }


@pytest.mark.parametrize(
    ("state", "predicate"),
    [("crashed", "has crashed"), ("powered-off", "has no power"), ("hung", "hangs")],
)
def test_only_an_injected_fault_is_healed(state: str, predicate: str) -> None:
    network = topology("node-0", machine("node-1", state=state))
    (injected,) = obstacles(
        cluster("node-0", topology=network, silent=SILENT, healable=frozenset(SILENT))
    )
    assert injected.finding.problem == f"node-1 {predicate}"
    assert injected.finding.remedy == "Restore it: podwire heal node-1"
    assert injected.finding.effects == ()
    (other,) = obstacles(cluster("node-0", topology=network, silent=SILENT))
    assert other.finding.remedy.startswith("Start or resume its process;")


@pytest.mark.parametrize("state", ["starting", "stopping"])
def test_a_node_may_be_silent_while_it_starts_or_stops_but_a_server_may_not(state: str) -> None:
    network = topology(machine("node-1", state=state), machine("etcd", "server", state=state))
    evidence = cluster("node-0", topology=network, silent={**SILENT, "etcd": "timeout"})
    assert causes_of(obstacles(evidence)) == [
        "etcd does not respond, so no change of an object, a subnet or a route can be stored."
    ]


def test_a_silent_router_forwards_nothing() -> None:
    network = topology(machine("tor", "router"))
    evidence = cluster("node-0", topology=network, silent={"tor": "timeout"})
    assert causes_of(obstacles(evidence)) == [
        "Router tor does not respond, so it forwards no packets."
    ]


def test_an_error_of_the_api_is_the_api_servers_unless_a_server_has_failed() -> None:
    (found,) = obstacles(cluster(api_error="connection refused"))
    assert found.finding.cause == (
        "The API server does not respond, so pods, Services and their rules on nodes are not "
        "updated."
    )
    assert (found.nodes, found.finding.effects) == ({"controlplane"}, ("connection refused",))
    network = topology(machine("etcd", "server", state="crashed"))
    (found,) = obstacles(cluster(topology=network, api_error="etcd is unavailable"))
    assert found.finding.problem == "etcd has crashed"


def test_a_failure_of_tls_has_its_own_remedy() -> None:
    failure = TlsFailure("its certificate has expired", "Renew it")
    (found,) = obstacles(cluster(api_error="TLS", api_tls_failure=failure))
    assert facts(found) == {
        "kind": "machine-down",
        "depth": Depth.MACHINE,
        "cause": "The API server is unavailable because its certificate has expired, so clients "
        "cannot connect to it.",
        "remedy": "Renew it",
        "node": "controlplane",
        "breaks": Breaks.EVERYTHING,
        "nodes": {"controlplane"},
    }


def test_a_slow_machine_breaks_nothing_even_if_it_missed_the_deadline() -> None:
    node, server = obstacles(
        cluster("node-0", silent=SILENT, slow={"node-1": 2.5, "controlplane": 1})
    )
    assert facts(node) == {
        "kind": "machine-slow",
        "depth": Depth.MACHINE,
        "cause": "node-1 is slow: it pauses for 2.5 s at a time, which delays its replies.",
        "remedy": "Restore it: podwire heal node-1",
        "node": "node-1",
        "breaks": Breaks.NOTHING,
        "nodes": {"node-1"},
    }
    assert server.finding.cause.startswith("The API server is slow: it pauses for 1 s")


def test_without_a_supervisor_a_registered_node_may_have_been_removed_on_purpose() -> None:
    outage = ended("node-1", "stopped", Container("docker", "ab", "p-node-1"))
    fields = {"outages": {"node-1": outage}, "is_supervised": False, "topology": Topology()}
    assert obstacles(cluster("node-0", **fields))[0].finding.remedy == (
        "Start the container of node-1, and read 'docker logs p-node-1' if it exits again: "
        "docker start p-node-1"
    )
    registered = cluster("node-0", objects=[node_object("node-1")], **fields)
    finding = obstacles(registered)[0].finding
    assert finding.remedy.endswith("kubectl delete node node-1): docker start p-node-1")
    assert remedy_lines(finding, "> ") == [
        "> docker start p-node-1",
        "  Start the container of node-1, and read 'docker logs p-node-1' if it exits again.",
        "  If you removed the node on purpose:",
        "  kubectl delete node node-1",
    ]


def test_a_stopped_replica_was_most_likely_scaled_away() -> None:
    outage = ended("node-1", "stopped", Container("docker", "ab", "p-node-1", service="node"))
    fields = {"outages": {"node-1": outage}, "is_supervised": False, "topology": Topology()}
    finding = obstacles(cluster("node-0", objects=[node_object("node-1")], **fields))[0].finding
    assert remedy_lines(finding, "> ") == [
        "> kubectl delete node node-1",
        "  If you scaled the node away, delete its Node object.",
        "  If you only stopped its container:",
        "  docker start p-node-1",
    ]


def test_a_lost_host_is_one_finding_for_all_that_it_runs() -> None:
    evidence = cluster(
        "node-0",
        silent={"node-1": "lost", "node-2": "lost"},
        hosts={"node-0": "a", "node-1": "b", "node-2": "b"},
        lost={"idle": "machine idle is lost", "b": "machine b has not responded for 12 s"},
    )
    (found,) = obstacles(evidence)
    assert facts(found) == {
        "kind": "machine-lost",
        "depth": Depth.MACHINE,
        "cause": "Machine b has not responded for 12 s, so nothing reaches the pods of node-1 and "
        "node-2.",
        "remedy": "Check that machine's network, and start Podwire there again, or remove it: "
        "podwire machines remove b",
        "node": "node-1",
        "breaks": Breaks.EVERYTHING,
        "nodes": {"node-1", "node-2"},
    }


@pytest.mark.parametrize(
    ("other", "unreachable"),
    [("etcd", "the API server"), ("node-0", "the API server or the pods of node-0")],
)
def test_the_host_of_the_api_server_cannot_be_removed(other: str, unreachable: str) -> None:
    evidence = cluster(hosts={"controlplane": "a", other: "a"}, lost={"a": "machine a is lost"})
    (found,) = obstacles(evidence)
    assert found.finding.consequence == f"nothing reaches {unreachable}"
    assert found.finding.remedy == "Check that machine's network, and start Podwire there again."
