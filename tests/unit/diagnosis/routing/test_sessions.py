"""Which sessions count as failed, what explains them, and what their findings state."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.routing.added_addresses import has_unroutable_peers
from podwire.diagnosis.core.routing.sessions import failed_sessions
from podwire.emulator.host.control.wants import DISABLED
from podwire.emulator.net.topology import Topology
from tests.support.diagnosis.evidence import cluster, machine, node, node_object, session, topology
from tests.support.diagnosis.obstacles import causes_of, facts, names, obstacle

ROUTERS = (
    machine("tor", "router", speaks_bgp=True),
    machine("spine", "router", speaks_bgp=True),
    machine("static", "router"),
)


def down(peer: str, **fields: Any) -> dict[str, Any]:
    return session(peer, **{"up": False, "state": "Active"} | fields)


def find(
    sessions: dict[str, list[Any]], *roots: Obstacle, with_routers: bool = False, **fields: Any
) -> list[Obstacle]:
    states = [node(name, sessions=own) for name, own in sessions.items()]
    evidence = cluster(*states, **{"topology": topology(*names(4), *ROUTERS)} | fields)
    return [*failed_sessions(evidence, roots, with_routers=with_routers)]


def test_a_session_is_one_finding_with_the_error_that_either_end_knows() -> None:
    (found,) = find(
        {"node-0": [session("node-2"), down("node-1")], "node-1": [down("node-0", error="Bad AS")]}
    )
    assert facts(found) == {
        "kind": "session-down",
        "depth": Depth.SESSION,
        "cause": "The BGP session between node-0 and node-1 is down (Active: Bad AS), so routes "
        "are missing.",
        "remedy": "Compare the settings of both ends, and read the log: podwire exec node-1 -- "
        "journalctl -u bird",
        "node": "node-0",
        "peer": "node-1",
        "breaks": Breaks.ROUTES,
        "nodes": {"node-0"},
        "peers": {"node-1"},
    }


def test_sessions_are_grouped_by_their_ends() -> None:
    found = find(
        {
            "node-0": [down("node-1"), down("", address="10.0.0.9")],
            "node-2": [down("node-3", error="x")],
        }
    )
    assert [each.finding.problem for each in found] == [
        "The BGP sessions of node-0 with node-1 and 10.0.0.9 are down (Active)",
        "The BGP session between node-2 and node-3 is down (Active: x)",
    ]
    assert found[0].finding.peer == ""


@pytest.mark.parametrize(
    ("protocol", "peer", "server", "breaks"),
    [
        ("API", "controlplane", "the API server", Breaks.SERVICES | Breaks.KUBELET),
        ("etcd", "etcd", "etcd", Breaks.ROUTES),
    ],
)
def test_a_session_with_a_server_stops_changes(
    protocol: str, peer: str, server: str, breaks: Breaks
) -> None:
    (found,) = find({name: [down(peer, protocol=protocol)] for name in ("node-1", "node-0")})
    assert found.finding.cause == (
        f"node-0 and node-1 cannot reach {server} (Active), so changes do not arrive."
    )
    assert (found.breaks, found.finding.node) == (breaks, "node-1")


def test_sessions_with_routers_are_examined_separately() -> None:
    sessions = {
        "node-0": [down("node-1"), down("static")],
        "tor": [down("static"), down("spine"), down("node-2")],
    }
    assert [(each.nodes, each.peers) for each in find(sessions)] == [({"node-0"}, {"node-1"})]
    assert [(each.nodes, each.peers) for each in find(sessions, with_routers=True)] == [
        ({"tor"}, {"spine", "node-2"}),
        ({"node-0"}, {"static"}),
    ]


@pytest.mark.parametrize("starting", ["node-0", "node-1"])
def test_a_session_may_be_down_while_an_end_starts(starting: str) -> None:
    network = topology("node-0", "node-1", machine(starting, state="starting"))
    assert find({"node-0": [down("node-1")]}, topology=network) == []


def test_a_peer_that_does_not_run_counts_only_if_it_has_registered() -> None:
    sessions = {"node-0": [down("node-9")]}
    assert find(sessions) == []
    (found,) = find(sessions, objects=[node_object("node-9")])
    assert found.finding.cause == "node-9 is not running, so its BGP sessions are down."
    assert found.finding.remedy == (
        "Start its container, or repeat 'podwire node --name node-9' with its earlier options"
    )
    (mixed,) = find({"node-0": [down("node-9"), down("node-1")]}, objects=[node_object("node-9")])
    assert mixed.finding.consequence == "routes are missing"


def test_a_peer_outside_the_topology_is_not_absent_if_it_responds_or_is_a_server() -> None:
    only_node = Topology((machine("node-0"),))
    assert find({"node-0": [down("node-9")]}, topology=Topology()) != []
    assert find({"node-0": [down("etcd", protocol="lease")]}, topology=only_node) != []
    assert find({"node-0": [down("node-9", protocol="API")]}) != []
    (found,) = find({"node-0": [down("node-9")], "node-9": []})
    assert found.finding.consequence == "routes are missing"


@pytest.mark.parametrize(("address", "client"), [("10.0.0.1", "birdc"), ("fd00::1", "birdc6")])
def test_a_disabled_session_is_enabled_where_it_was_disabled(address: str, client: str) -> None:
    disabled = down("node-0", error=DISABLED, address=address)
    (found,) = find({"node-0": [down("node-1")], "node-2": [disabled], "node-1": [disabled]})
    assert found.finding.remedy == (
        f"Enable the sessions: podwire exec node-1 -- {client} enable all && podwire exec node-2 "
        f"-- {client} enable all"
    )


def test_an_external_agent_that_is_down_breaks_nothing() -> None:
    agent = down("", agent="laptop", address="10.0.0.9", protocol="gossip")
    (found,) = find({"node-1": [agent], "node-0": [agent]})
    assert facts(found) == {
        "kind": "session-down",
        "depth": Depth.SESSION,
        "cause": "The external agent laptop (10.0.0.9) does not respond: node-0 and node-1 list it "
        "as down.",
        "remedy": "Start the agent again, or remove it from the cluster: podwire exec node-0 -- "
        "serf force-leave laptop",
        "node": "node-0",
        "breaks": Breaks.NOTHING,
        "nodes": {"node-0", "node-1"},
        "peers": {"agent laptop (10.0.0.9)"},
    }
    (dashed,) = find({"node-0": [agent | {"agent": "-x"}]})
    assert dashed.finding.cause.endswith("node-0 lists it as down.")
    assert dashed.finding.remedy.endswith("force-leave -- -x")
    assert "session between" in causes_of(find({"node-0": [agent | {"peer": "node-1"}]}))[0]


BGP, API = down("node-1"), down("controlplane", protocol="API", daemon="kubelet")
HARMLESS = {"breaks": Breaks.NOTHING}


@pytest.mark.parametrize(
    ("failed", "ends", "fields", "explains"),
    [
        (BGP, ["node-1"], {"breaks": Breaks.ROUTES}, True),
        (BGP, ["node-2"], {"breaks": Breaks.ROUTES}, False),
        (BGP, ["node-1"], {"breaks": Breaks.PODS | Breaks.SERVICES}, False),
        (BGP, ["node-1"], {"daemon": "felix"}, False),
        (BGP, ["node-1"], {"daemon": "bird", **HARMLESS}, True),
        (BGP, ["node-1"], {"filters_transit": True, **HARMLESS}, True),
        (BGP, ["tor"], {"daemon": "frr", "lies_between": lambda pair: True}, True),
        (API, ["node-0"], {"breaks": Breaks.KUBELET}, True),
        (API, ["node-0"], {"breaks": Breaks.ROUTES}, False),
        (API, ["controlplane"], HARMLESS, True),
        (API, ["node-0", "controlplane"], HARMLESS, True),
        (down("etcd", protocol="etcd"), ["etcd"], HARMLESS, True),
    ],
)
def test_a_session_is_an_effect_of_the_first_obstacle_that_can_end_it(
    failed: Any, ends: list[str], fields: dict[str, Any], explains: bool
) -> None:
    root, later = obstacle(*ends, **fields), obstacle("node-0")
    assert find({"node-0": [failed]}, root, later) == []
    (alone,) = find({"node-0": [failed]})
    effects = (alone.finding.problem.replace(" (Active)", "."),)
    expected = (effects, ()) if explains else ((), effects)
    assert (root.finding.effects, later.finding.effects) == expected


def test_a_filter_of_transit_traffic_does_not_end_the_routers_own_sessions() -> None:
    root = obstacle("tor", filters_transit=True, **HARMLESS)
    assert len(find({"node-0": [down("tor")]}, root, with_routers=True)) == 1


def test_a_server_without_an_address_is_not_an_unroutable_peer() -> None:
    server = machine("controlplane", "server")
    on_node = replace(server, interfaces=(replace(server.nic, addresses=()),))
    state = node("node-0", sessions=[down("node-1") | {"peer": "controlplane"}])
    evidence = cluster(state, topology=topology("node-0", on_node))
    assert not has_unroutable_peers(evidence, "node-0")
