"""How the traffic that firewalls block becomes findings."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.routing.firewalls import blocking_firewalls
from tests.support.diagnosis.evidence import cluster, node, session
from tests.support.diagnosis.journal import commands
from tests.support.diagnosis.obstacles import facts, names

DROP = "-A INPUT -j DROP"


def blocked(purpose: str = "BGP", affects: str = "routes", **fields: Any) -> dict[str, Any]:
    traffic = {"protocol": "tcp", "port": 179, "direction": "in", "peers": [], "session": ""}
    return (
        {"purpose": purpose, "affects": affects, "rule": DROP, "repair": "open"} | traffic | fields
    )


def find(*entries: dict[str, Any], **fields: Any) -> list[Obstacle]:
    state = node("node-0", blocked=[*entries], **fields)
    return [*blocking_firewalls(cluster(state, "node-1", "node-2"))]


def test_a_rule_against_one_peer_lies_between_the_two() -> None:
    (found,) = find(blocked(peers=["node-1"]))
    assert facts(found) == {
        "kind": "firewall-drop",
        "depth": Depth.FIREWALL,
        "cause": "node-0's firewall drops BGP (TCP port 179) in INPUT, so it cannot reliably "
        "exchange routes with node-1.",
        "remedy": "Let this traffic pass: podwire exec node-0 -- open",
        "node": "node-0",
        "peer": "node-1",
        "breaks": Breaks.ROUTES,
        "nodes": {"node-0"},
        "peers": {"node-1"},
    }
    assert find(blocked(peers=["node-1", "node-2"]))[0].finding.peer == ""


def test_a_rule_without_peers_applies_to_all_nodes() -> None:
    (found,) = find(blocked(), blocked(peers=["node-1"]))
    assert found.finding.consequence.endswith("routes with other nodes")
    assert found.peers == {*names(3)}


@pytest.mark.parametrize(
    ("entry", "traffic", "breaks", "peers"),
    [
        (blocked("IPIP", "pods", protocol="ipip", port=0), "IPIP (protocol 4)", Breaks.PODS, None),
        (blocked("pod traffic", "forwarding", port=0), "pod traffic", Breaks.NOTHING, None),
        (blocked("node ports", "node-ports", port=0), "node ports", Breaks.NOTHING, None),
        (blocked("etcd", port=2379), "traffic with etcd (TCP port 2379)", Breaks.ROUTES, "etcd"),
        (blocked("X", "kubelet", port=0), "traffic with X", Breaks.NOTHING, "controlplane"),
        (
            blocked("X", "api", port=0),
            "traffic with X",
            Breaks.SERVICES | Breaks.KUBELET,
            "controlplane",
        ),
    ],
)
def test_the_purpose_of_traffic_decides_what_breaks_and_with_whom(
    entry: dict[str, Any], traffic: str, breaks: Breaks, peers: str | None
) -> None:
    (found,) = find(entry)
    assert found.finding.problem == f"node-0's firewall drops {traffic} in INPUT"
    assert (found.breaks, found.peers) == (breaks, {peers} if peers else {*names(3)})
    assert found.finding.peer == ""


@pytest.mark.parametrize(
    ("rules", "phrase"),
    [
        (["-A INPUT -j REJECT"], "rejects BGP (TCP port 179) in INPUT"),
        (
            ["-A INPUT -j REJECT", "-A OUTPUT -j DROP"],
            "drops BGP (TCP port 179) in INPUT and OUTPUT",
        ),
        (["-P INPUT DROP"], "drops BGP (TCP port 179) by the policy of INPUT"),
        (["-P INPUT DROP", DROP], "drops BGP (TCP port 179) in INPUT"),
    ],
)
def test_a_cause_states_only_what_holds_for_all_rules(rules: list[str], phrase: str) -> None:
    (found,) = find(*(blocked(rule=rule) for rule in rules))
    assert found.finding.problem == f"node-0's firewall {phrase}"


def test_the_ports_of_one_purpose_are_listed_together() -> None:
    (found,) = find(blocked("mesh", protocol="udp", port=6784), blocked("mesh", port=6783))
    assert "mesh (TCP and UDP ports 6783 and 6784)" in found.finding.cause
    (found,) = find(blocked("mesh"), blocked("mesh", port=0))
    assert "drops mesh in" in found.finding.cause


def test_entries_share_a_finding_through_a_chain_of_common_rules_and_purposes() -> None:
    bgp = blocked(peers=["node-1"], repair="bgp")
    vxlan = blocked(
        "VXLAN", "pods", port=0, rule="-A OUTPUT -j DROP", peers=["node-2"], repair="vx"
    )
    assert len(find(bgp, vxlan)) == 2
    (found,) = find(bgp | {"peers": []}, vxlan, vxlan | {"rule": DROP})
    assert found.finding.problem == (
        "node-0's firewall drops VXLAN and BGP (TCP port 179) in OUTPUT and INPUT"
    )
    assert found.finding.consequence.endswith("its pods and those on node-0, node-1 and node-2")
    assert found.finding.remedy == (
        "Let this traffic pass: podwire exec node-0 -- vx && podwire exec node-0 -- bgp"
    )
    assert (found.breaks, found.finding.effects) == (Breaks.PODS | Breaks.ROUTES, ())


def test_of_three_purposes_only_the_most_serious_is_in_the_cause() -> None:
    (found,) = find(
        blocked("C", "node-ports", port=0), blocked("B", port=0), blocked("A", "pods", port=0)
    )
    assert found.finding.problem == "node-0's firewall drops A and other traffic in INPUT"
    assert found.finding.effects == ("It also blocks B.", "It also blocks C.")


@pytest.mark.parametrize(
    ("protocol", "up", "is_named"),
    [("BGP", False, True), ("BGP", True, False), ("API", False, False)],
)
def test_the_sessions_that_need_the_traffic_are_named_if_they_are_down(
    protocol: str, up: bool, is_named: bool
) -> None:
    sessions = [session("node-2"), session("node-1", protocol=protocol, up=up)]
    (found,) = find(blocked(session="BGP"), sessions=sessions)
    assert found.finding.consequence.endswith(": BGP sessions are down") == is_named


@pytest.mark.parametrize(
    ("protocol", "port", "counts"),
    [("tcp", 179, True), ("udp", 8472, True), ("udp", 4789, False), ("ipip", 0, True)],
)
def test_a_router_must_forward_only_the_tunnels_in_use(
    protocol: str, port: int, counts: bool
) -> None:
    tunnels = [{"kind": "vxlan", "port": 8472}, {"kind": "ipip", "port": 0}]
    router = node("tor", blocked=[blocked("X", "transit", protocol=protocol, port=port)])
    found = blocking_firewalls(cluster(router, node("node-0", tunnels=tunnels)))
    assert [each.filters_transit for each in found] == ([True] if counts else [])


@pytest.mark.parametrize(("count", "limit"), [(2, ""), (8, ""), (9, " (here for 8 of 9 machines)")])
def test_nodes_with_equal_rules_share_a_finding(count: int, limit: str) -> None:
    states = [node(name, blocked=[blocked()]) for name in names(count)]
    found, other = blocking_firewalls(cluster(*states, node("other", blocked=[blocked("X")])))
    commands = " && ".join(f"podwire exec {name} -- open" for name in names(min(count, 8)))
    assert found.finding.remedy == f"Let this traffic pass{limit}: {commands}"
    assert found.finding.cause.startswith("On node-0 and ")
    assert (found.finding.node, found.nodes, other.nodes) == ("node-0", {*names(count)}, {"other"})


def test_a_dropping_policy_names_the_command_that_flushed_its_chain() -> None:
    history = commands("rule", "filter/INPUT", ("-A INPUT -i lo -j ACCEPT", ""))
    effects = history["history"]["changes"][0]["effects"]
    effects.append(effects[0] | {"before": "-A INPUT -p tcp -j ACCEPT"})
    (found,) = find(blocked(rule="-P INPUT DROP"), **history)
    assert found.finding.problem.endswith(", after 'set 0' removed 2 of its accepting rules")
    (found,) = find(blocked(rule="-P OUTPUT DROP"), **history)
    assert found.finding.problem.endswith("by the policy of OUTPUT")


def test_a_rule_that_lets_the_handshake_pass_is_described_as_such() -> None:
    (found,) = find(blocked(is_data=True))
    assert "(TCP port 179) in INPUT once a connection is open, so" in found.finding.cause
    (found,) = find(blocked(is_data=True), blocked(direction="out"))
    assert "once" not in found.finding.cause
