"""The links that routing daemons report as broken: as effects, or as findings by themselves."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.routing.link_reports import reported_links
from tests.support.diagnosis.evidence import cluster, device, machine, node, topology
from tests.support.diagnosis.obstacles import facts, names, obstacle

SHOW = "-- sh -c 'iptables-save -c; ip route'"
NO_DETOUR = "the nodes look for a detour; none exists, and the pods' packets take the direct path"
DOWN = "The link between node-0 and node-1 does not pass the nodes' probes"


def report(problem: str, *pairs: str, roots: Any = (), hops: str = "") -> list[Obstacle]:
    """Return the unexplained obstacles.

    The pair "01" is node-0's report about node-1, and the hop "012" its detour through node-2.
    """
    states = {name: node(name, link_problems={}) for name in names(5)}
    for near, far in pairs:
        states[f"node-{near}"]["link_problems"][f"node-{far}"] = problem
    for near, far, relay in hops.split():
        states[f"node-{near}"]["detours"][f"node-{far}"] = f"node-{relay}"
    return [*reported_links(cluster(*states.values()), roots)]


@pytest.mark.parametrize("pairs", [["01"], ["10"], ["10", "01"]])
def test_a_link_has_the_same_finding_whichever_end_reports_it(pairs: list[str]) -> None:
    (found,) = report("down", *pairs)
    assert facts(found) == {
        "kind": "link-broken",
        "depth": Depth.SESSION,
        "cause": f"{DOWN}, so {NO_DETOUR}.",
        "remedy": "If the link was just repaired, wait until it is probed again; otherwise check "
        f"the firewalls and routes of both ends: podwire exec node-0 {SHOW} && podwire exec node-1 "
        f"{SHOW}",
        "node": "node-0",
        "peer": "node-1",
        "breaks": Breaks.PODS | Breaks.ROUTES,
        "nodes": {"node-0"},
        "peers": {"node-1"},
    }


@pytest.mark.parametrize(
    ("problem", "one", "several"),
    [
        ("flapping", "has failed repeatedly", "have failed repeatedly"),
        ("lossy", "loses many packets", "lose many packets"),
        ("future", "is reported as future", "are reported as future"),
    ],
)
def test_links_with_one_problem_share_a_finding(problem: str, one: str, several: str) -> None:
    assert report(problem, "01")[0].finding.problem == f"The link between node-0 and node-1 {one}"
    (finding,) = {each.finding for each in report(problem, "32", "01")}
    assert finding.problem == f"2 links (node-0 – node-1 and node-2 – node-3) {several}"
    assert (finding.node, finding.peer) == ("node-0", "")


@pytest.mark.parametrize("problem", ["flapping", "down", "lossy", "no-tunnel", "no-forwarding"])
def test_only_a_link_that_works_again_is_a_note(problem: str) -> None:
    (found,) = report(problem, "01", hops="012")
    assert found.finding.is_note == (problem == "flapping")


def test_a_blocked_tunnel_breaks_only_the_traffic_of_pods() -> None:
    (found,) = report("no-tunnel", "01")
    assert found.breaks == Breaks.PODS
    assert found.finding.consequence == "the pods' packets are lost there, as no detour exists"


def test_a_relay_that_does_not_forward_is_the_subject() -> None:
    (found,) = report("no-forwarding", "02")
    assert found.finding.cause == (
        "node-2 does not forward the packets of node-0, so detours avoid it if they can."
    )
    assert (
        found.finding.remedy == f"Check the relay's firewall and routes: podwire exec node-2 {SHOW}"
    )
    assert (found.finding.node, found.finding.peer) == ("node-2", "node-0")
    assert found.breaks == Breaks.NOTHING
    finding = report("no-forwarding", "03", "12")[0].finding
    assert finding.problem == "node-2 and node-3 do not forward the packets of node-0 and node-1"
    assert finding.node == "node-2"


def test_links_with_a_detour_are_bypassed_and_the_others_are_counted() -> None:
    assert report("down", "01", hops="012")[0].finding.consequence == (
        "the pods' packets go through node-2"
    )
    direct, bypassed = report("down", "01", "03", hops="012 214")
    assert (direct.peers, direct.is_bypassed) == ({"node-3"}, False)
    assert (bypassed.peers, bypassed.is_bypassed) == ({"node-1"}, True)
    assert direct.finding.consequence == (
        "the pods' packets go through node-2 and node-4, but 1 of the links have no detour"
    )
    assert direct.finding.effects == (
        "The longest detour, from node-0 to node-1, goes through node-2 and node-4.",
    )


def test_reports_that_involve_a_silent_or_starting_node_or_a_lossy_qdisc_are_ignored() -> None:
    problems = dict.fromkeys(names(3, start=1), "down")
    lossy = {"devices": [device(), device("eth1", qdisc_loses=True)]}
    evidence = cluster(
        node("node-0", link_problems=problems),
        node("node-1", link_problems={"node-0": "down"}),
        node("node-2", root=lossy),
        topology=topology(machine("node-1", state="starting")),
    )
    assert [*reported_links(evidence, [])] == []


SLOW = {"depth": Depth.DAEMON, "kind": "daemon-slow", "breaks": Breaks.NOTHING}


@pytest.mark.parametrize(
    ("problem", "nodes", "fields", "explains"),
    [
        ("down", "node-0", {"depth": Depth.DAEMON, "breaks": Breaks.ROUTES}, True),
        ("down", "node-0", {"depth": Depth.KERNEL, "breaks": Breaks.PODS}, True),
        ("down", "node-2", {"depth": Depth.KERNEL, "breaks": Breaks.PODS}, False),
        ("down", "node-1", {"depth": Depth.KERNEL, "breaks": Breaks.NOTHING}, False),
        ("down", "node-0", {"depth": Depth.DAEMON, "breaks": Breaks.SERVICES}, False),
        ("down", "node-0", {**SLOW, "kind": "firewall-drop", "filters_transit": True}, True),
        ("down", "node-0", {**SLOW, "daemon": "gossip"}, True),
        ("down", "node-0", {**SLOW, "daemon": "kubelet"}, False),
        ("down", "node-0", {**SLOW, "daemon": "kube-proxy"}, False),
        ("no-forwarding", "node-1", {"depth": Depth.KERNEL, "breaks": Breaks.NOTHING}, True),
        ("no-forwarding", "node-1", {"depth": Depth.FIREWALL, "breaks": Breaks.NOTHING}, True),
        ("no-forwarding", "node-0", {"depth": Depth.FIREWALL, "breaks": Breaks.PODS}, False),
        ("no-forwarding", "node-1", {"depth": Depth.KERNEL, "breaks": Breaks.SERVICES}, False),
        ("no-forwarding", "node-0", {"depth": Depth.DAEMON, "breaks": Breaks.ROUTES}, True),
    ],
)
def test_a_report_is_an_effect_of_what_can_break_its_link(
    problem: str, nodes: str, fields: dict[str, Any], explains: bool
) -> None:
    (alone,) = report(problem, "01")
    root = obstacle(nodes, **fields)
    assert report(problem, "01", roots=[obstacle("node-4"), root]) == ([] if explains else [alone])
    assert root.finding.effects == ((alone.finding.cause,) if explains else ())


def test_a_black_hole_without_a_detour_breaks_only_large_transfers() -> None:
    (found,) = report("no-large-packets", "01")
    assert found.breaks is Breaks.NOTHING
    assert found.finding.cause == (
        "The link between node-0 and node-1 drops full-sized packets (an MTU black hole), so large "
        "transfers hang, as no detour exists."
    )


def test_a_physical_fault_absorbs_a_report_silently_and_a_note_does_not() -> None:
    first, second = (
        obstacle("node-0", breaks=Breaks.NOTHING),
        obstacle("node-0", depth=Depth.KERNEL),
    )
    assert report("down", "01", roots=[first, second]) == []
    assert first.finding.effects == second.finding.effects == ()
    first.finding = replace(first.finding, is_note=True)
    assert len(report("down", "01", roots=[first])) == 1


def test_a_firewall_is_bypassed_only_if_all_of_its_links_have_detours() -> None:
    firewall = obstacle("node-0", "node-1 node-3", depth=Depth.FIREWALL)
    report("down", "01", roots=[firewall], hops="012 214 032")
    assert firewall.is_bypassed
    assert firewall.finding.cause == "It fails, so the pods' packets go through node-2 and node-4."
    assert firewall.finding.effects == (
        f"{DOWN}.",
        "The longest detour, from node-0 to node-1, goes through node-2 and node-4.",
    )
    for root in (
        obstacle("node-0", "node-1 node-3", depth=Depth.FIREWALL),
        obstacle("node-0", depth=Depth.FIREWALL),
        obstacle("node-0", "node-1", depth=Depth.KERNEL),
    ):
        report("down", "01", roots=[root], hops="012")
        assert (root.is_bypassed, root.finding.cause) == (False, "It fails.")
