"""What a node with the metric ``latency`` derives from the round trips that others advertise."""

from __future__ import annotations

from podwire.agents.gossip.core.events import PathChanged
from podwire.agents.gossip.core.links.report import parse_report, with_report
from podwire.agents.gossip.core.membership import Membership
from podwire.agents.gossip.core.narration import relayed_pairs
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.node.reports import metric_faults, path_change, path_faults
from tests.support.networks.gossip_values import (
    alive,
    deliver,
    events_of,
    fixed_random,
    node,
    report,
)

REASON = "the fastest path (round trip 8 ms, direct 400 ms)"


def timed(number: int, round_trips: dict[int, int] | None, incarnation: int = 1, **problems):
    record = node(number, incarnation=incarnation)
    advertised = report(**problems)._replace(round_trips=round_trips)
    return record._replace(meta=with_report(record.meta, advertised, number))


def first_node(**options) -> Membership:
    """Return n1, whose link to n3 is much slower than the path through n2."""
    member = Membership(
        "n1",
        1,
        rng=fixed_random(0.99),
        now=0.0,
        meta=node(1).meta,
        expected=[timed(2, {3: 7}), timed(3, {1: 400, 2: 6})],
        settings=GossipSettings(metric="latency"),
        routes=True,
        **options,
    )
    for now in (0.0, 0.03):
        member.handle_timer(now=now)
    return member


def learn(member: Membership, record) -> None:
    deliver(member, alive(record), sender=2, now=0.06)
    member.handle_timer(now=0.06)


def test_a_faster_relay_has_a_reason_and_is_no_fault() -> None:
    member = first_node()
    assert events_of(member, PathChanged) == [PathChanged("n3", "n2", REASON)]
    assert path_change(member, "n3", "n2") == f"n3 is reachable through n2; that is {REASON}"
    assert path_faults(member) == metric_faults(member, running_s=60) == []
    assert relayed_pairs(2, member.members()) == [("n1", "n3")]


def test_the_same_detour_becomes_a_fault_when_the_direct_link_loses_packets() -> None:
    member = first_node()
    learn(member, timed(3, {1: 400}, incarnation=2, lossy=[1]))
    reason = "the fastest path (round trip 8 ms, no good direct link)"
    assert events_of(member, PathChanged)[-1] == PathChanged("n3", "n2", reason)
    assert path_faults(member) == ["n3 is reachable through n2: the direct link loses packets"]


def test_a_node_that_counts_hops_ends_the_detour_and_is_named() -> None:
    member = first_node()
    learn(member, timed(2, None, incarnation=2))
    assert (member.next_hops, member.fastest_paths) == ({}, {})
    assert metric_faults(member, running_s=1) == []
    (fault,) = metric_faults(member, running_s=60)
    assert fault.startswith("paths ignore latency without the round trips of n2;")


def test_a_node_of_a_declared_topology_advertises_its_metric() -> None:
    member = first_node(unlinked=frozenset({"n3"}))
    assert parse_report(member.own.meta) == report(down=[3])._replace(round_trips={})
