"""How cut and impaired links are grouped, described and healed."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.routing import detours
from podwire.diagnosis.core.routing.links import failed_links, in_link_order
from podwire.emulator.net.faults import Impairment, LinkFault, ProcessFault, Target, machines
from podwire.emulator.net.topology import ActiveFault, Topology
from tests.support.diagnosis.evidence import (
    cluster,
    impaired_link,
    machine,
    node,
    node_object,
    topology,
)
from tests.support.diagnosis.obstacles import causes_of, facts, names

HEAL_ALL = "Restore the link; this command ends all injected faults: podwire heal"
LOSSY = {"effect": "loses 30 % of packets", "loss": 30}
FOUR_PAIRS = {"node-0": "node-1", "node-2": "node-3", "node-4": "node-5", "node-10": "node-6"}


def fault(near: str, far: str = "", **fields: Any) -> LinkFault:
    return LinkFault(machines(*near.split()), machines(*far.split()), **fields)


def find(
    peers: dict[str, str],
    *faults: Any,
    count: int = 4,
    hops: dict[str, dict[str, str]] | None = None,
    failed: str = "",
    **link: Any,
):
    """Return the obstacles if each node in ``peers`` reports a fault of its links to those."""
    states = []
    for name in names(count):
        links = [impaired_link(*peers[name].split(), **link)] if name in peers else []
        states.append(node(name, links=links, detours=(hops or {}).get(name, {})))
    network = topology(*names(count), faults=tuple(map(ActiveFault, faults)))
    return [*failed_links(cluster(*states, topology=network), frozenset(failed.split()))]


def test_links_are_ordered_by_their_first_end_and_then_by_their_second() -> None:
    links = [("node-2", "node-3"), ("node-2", "node-20"), ("node-10", "node-11")]
    assert in_link_order(reversed(links)) == links


def test_a_cut_that_both_ends_report_is_one_obstacle() -> None:
    (found,) = find({"node-0": "node-1", "node-1": "node-0"}, fault("node-0", "node-1"))
    assert facts(found) == {
        "kind": "link-cut",
        "depth": Depth.LINK,
        "cause": "The link between node-0 and node-1 is cut, so no packet passes between them.",
        "remedy": "Restore the link: podwire heal node-0 node-1",
        "node": "node-0",
        "peer": "node-1",
        "breaks": Breaks.EVERYTHING,
        "nodes": {"node-0"},
        "peers": {"node-1"},
    }


def test_an_impaired_link_breaks_nothing_and_has_no_direction() -> None:
    (found,) = find({"node-0": "node-1"}, fault("node-0", "node-1", one_way=True), **LOSSY)
    assert found.finding.cause == "The link between node-0 and node-1 loses 30 % of packets."
    assert (found.finding.kind, found.breaks) == ("link-impaired", Breaks.NOTHING)


def test_links_of_failed_machines_are_omitted() -> None:
    assert find({"node-0": "node-1", "node-1": "node-2"}, failed="node-1") == []


def test_a_link_counts_only_if_its_peer_can_still_be_in_the_cluster() -> None:
    state = node("node-0", links=[impaired_link("node-9")])
    without = topology("node-0")
    for evidence, count in (
        (cluster(state), 0),
        (cluster(state, topology=Topology()), 1),
        (cluster(state, topology=topology("node-9")), 1),
        (cluster(state, objects=[node_object("node-9")]), 1),
        (cluster(state, "node-9", topology=without).with_facts(objects={}), 1),
    ):
        assert len([*failed_links(evidence, frozenset())]) == count


def test_a_node_is_isolated_if_its_links_to_all_running_machines_are_cut() -> None:
    (found,) = find({"node-0": "node-1 node-2 controlplane etcd"}, failed="node-3")
    assert found.finding.problem == "The link between node-0 and all other machines is cut"
    assert found.finding.peer == ""
    (found,) = find({"node-0": "node-1 node-2 controlplane etcd"})
    assert found.finding.problem == (
        "The links that connect node-0 with etcd and 3 other machines are cut"
    )
    (found,) = find({"node-0": "node-1"}, count=2, failed="controlplane etcd")
    assert found.finding.problem == "The link between node-0 and node-1 is cut"


def test_a_server_without_an_interface_needs_no_cut_link() -> None:
    hosted = machine("etcd", "server", interfaces=(), runs_on="node-1")
    state = node("node-0", links=[impaired_link("node-1", "controlplane")])
    evidence = cluster(state, topology=topology("node-0", "node-1", hosted))
    (found,) = failed_links(evidence, frozenset())
    assert "all other machines" in found.finding.cause


def test_a_partition_is_one_obstacle() -> None:
    far = "node-2 node-3 controlplane etcd"
    (found,) = find({"node-0": far, "node-1": far}, **LOSSY)
    assert found.finding.cause == (
        "The links that connect node-0 and node-1 with all other machines are impaired: each loses "
        "30 % of packets."
    )
    assert found.finding.node == "node-0"


def test_a_cut_in_one_direction_names_it() -> None:
    both = {"node-1": "node-0", "node-2": "node-0"}
    (found,) = find(both, fault("node-1 node-2", "node-0", one_way=True))
    assert found.finding.cause == (
        "The links that connect node-1 and node-2 with node-0 are cut in one direction, so no "
        "packet passes from node-1 and node-2 to node-0."
    )
    assert found.finding.remedy == "Restore the link: podwire heal node-1,node-2 node-0"
    (found,) = find({"node-1": "node-0"}, fault("node-1", one_way=True))
    assert found.finding.consequence == "no packet passes from node-1 to node-0"
    assert found.finding.remedy == "Restore the link: podwire heal node-1"


@pytest.mark.parametrize(
    ("loss", "consequence"),
    [(100, "no packet passes between them"), (30, "no packet passes from node-0 to node-1")],
)
def test_two_opposite_cuts_are_one_in_both_directions(loss: int, consequence: str) -> None:
    back = fault("node-1", "node-0", one_way=True, impairment=Impairment(loss=loss))
    (found,) = find({"node-0": "node-1"}, fault("node-0", "node-1", one_way=True), back)
    assert (found.finding.consequence, found.finding.remedy) == (consequence, HEAL_ALL)


def test_a_link_is_healed_alone_only_if_one_fault_of_machines_applies_to_it() -> None:
    cut = {"node-0": "node-1"}
    others = fault("node-2", "node-3"), ProcessFault("hang", "node-2")
    (found,) = find(
        cut, fault("node-1", "node-0", impairment=Impairment(30), one_way=True), *others
    )
    assert found.finding.remedy == "Restore the link: podwire heal node-1 node-0"
    assert find(cut, *others)[0].finding.remedy == HEAL_ALL
    with_pod = LinkFault((*machines("node-0"), Target("pod", "web", "default")), machines("node-1"))
    assert find(cut, with_pod)[0].finding.remedy == HEAL_ALL


def test_more_than_three_groups_of_links_share_a_summary() -> None:
    three = {name: FOUR_PAIRS[name] for name in ("node-0", "node-2", "node-4")}
    assert len({*causes_of(find(three, count=11))}) == 3
    found = find(FOUR_PAIRS, count=11)
    assert [each.nodes | each.peers for each in found] == [{*pair} for pair in FOUR_PAIRS.items()]
    (finding,) = {each.finding for each in found}
    links = "4 links (node-0 – node-1, node-2 – node-3, node-4 – node-5 and node-6 – node-10)"
    assert finding.cause == f"{links} are cut, so no packet passes between their ends."
    assert (
        finding.remedy == "Restore the links; this command ends all injected faults: podwire heal"
    )
    assert (finding.node, finding.peer) == ("node-0", "")
    assert find(FOUR_PAIRS, count=11, **LOSSY)[0].finding.cause == (
        f"{links} are impaired: each loses 30 % of packets."
    )


def test_a_summary_names_the_directions_of_its_cuts() -> None:
    found = find(FOUR_PAIRS, fault("node-1", "node-0", one_way=True), count=11)
    assert found[0].finding.problem.startswith("4 links (only from node-1 to node-0, node-2 – ")
    assert found[0].finding.consequence == "no packet passes in the directions that are cut"


def test_a_link_with_a_detour_is_bypassed() -> None:
    hops = {"node-0": {"node-1": "node-2"}, "node-1": {"node-0": "node-2"}}
    in_use, bypassed = find({"node-0": "node-1 node-3"}, hops=hops)
    assert (in_use.peers, in_use.is_bypassed, bypassed.is_bypassed) == ({"node-3"}, False, True)
    assert bypassed.finding.cause == (
        "The link between node-0 and node-1 is cut, so their pods' packets go through node-2."
    )


def test_each_direction_that_is_cut_needs_its_detour() -> None:
    cut, hops = {"node-0": "node-1"}, {"node-0": {"node-1": "node-2"}}
    assert not find(cut, fault("node-0", "node-1"), hops=hops)[0].is_bypassed
    assert not find(cut, fault("node-1", "node-0", one_way=True), hops=hops)[0].is_bypassed
    assert find(cut, fault("node-0", "node-1"), hops=hops, **LOSSY)[0].is_bypassed
    assert find(cut, fault("node-0", "node-1", impairment=Impairment(30)), hops=hops)[0].is_bypassed
    (found,) = find(cut, fault("node-0", "node-1", one_way=True), hops=hops)
    assert found.finding.cause == (
        "The link between node-0 and node-1 is cut only in the direction from node-0 to node-1, so "
        "their pods' packets go through node-2."
    )


def test_bypassed_links_have_the_longest_detour_as_their_effect() -> None:
    hops = {name: {peer: "node-7"} for name, peer in FOUR_PAIRS.items()}
    hops["node-7"] = {"node-3": "node-8"}
    example = ("The longest detour, from node-2 to node-3, goes through node-7 and node-8.",)
    finding = find(FOUR_PAIRS, count=11, hops=hops)[0].finding
    assert finding.consequence == "the pods' packets go through node-7 and node-8"
    assert finding.effects == example
    hops["node-2"]["node-4"] = "node-7"
    star = {"node-2": "node-3 node-4"}
    assert find(star, count=11, hops=hops)[0].finding.effects == example
    assert find(star, fault("node-2"), count=11, hops=hops)[0].finding.effects == ()


def with_path(*path: str, back: str = ""):
    """Return a cluster whose nodes pass the packets for "z" along a path that starts at "a"."""
    states = [node("z", detours={"a": back})]
    for name, hop in zip(("a", *path), path, strict=False):
        states.append(node(name, detours={"z": hop}))
    return cluster(*states)


@pytest.mark.parametrize(
    ("path", "relays"), [("", ""), ("b", "b"), ("cbd", "cbd"), ("ba", ""), ("bcb", "")]
)
def test_first_hops_join_into_a_path_unless_they_loop(path: str, relays: str) -> None:
    assert detours.relays_between(with_path(*path), "a", "z") == [*relays]


def test_a_path_of_more_than_six_relays_is_abridged() -> None:
    assert detours.in_order([*"fedcba"]) == "f, e, d, c, b and a"
    assert detours.in_order([*"gfedcba"]) == "7 relays (g, f, ..., a)"


def test_relays_are_named_in_their_order_only_if_one_path_has_them_all() -> None:
    assert detours.through(with_path("c", "b", back="b"), [("a", "z")]) == "through c and b"
    assert detours.through(with_path("c", "b", back="d"), [("a", "z")]) == "through b, c and d"
    assert detours.through(with_path("c", "b"), [("a", "z"), ("c", "z")]) == "through b and c"


def test_only_a_long_detour_around_one_of_several_links_is_an_example() -> None:
    assert detours.examples(with_path("c", "b"), [("a", "z")]) == []
    assert detours.examples(with_path("c"), [("a", "z"), ("c", "z")]) == []
    assert detours.examples(with_path("c", "b"), [("c", "z"), ("z", "a")]) == [
        "The longest detour, from a to z, goes through c and b."
    ]
