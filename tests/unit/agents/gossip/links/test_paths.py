"""Shortest paths, compared with a search through all simple paths."""

from __future__ import annotations

import itertools

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.gossip.core.links.paths import last_hops
from podwire.agents.gossip.core.links.report import Report

NODES = range(1, 7)
SETS = [frozenset(each) for size in range(4) for each in itertools.combinations(NODES, size)]
PEERS = st.sampled_from(SETS)
FEW_PEERS = st.sampled_from([each for each in SETS if len(each) <= 1])
REPORT = st.builds(Report, PEERS, FEW_PEERS, FEW_PEERS, FEW_PEERS, round_trips=st.none())
REPORTS = st.fixed_dictionaries(dict.fromkeys(NODES, REPORT))
TIMES = st.dictionaries(st.sampled_from(NODES), st.sampled_from([2, 3, 5, 40, 9999]))
TIMED_REPORT = st.builds(Report, FEW_PEERS, FEW_PEERS, round_trips=TIMES)
TIMED_REPORTS = st.fixed_dictionaries(dict.fromkeys(NODES, TIMED_REPORT))
ONLY_CUTS = st.fixed_dictionaries(
    dict.fromkeys(NODES, st.builds(Report, PEERS, round_trips=st.none()))
)


def path(reports: dict[int, Report], source: int, target: int, **options: object) -> list[int]:
    """Follow each node's own first hop, as a packet does; [] if there is no path."""
    nodes = [source]
    while nodes[-1] != target:
        before = last_hops(nodes[-1], reports, **options)
        if target not in before:
            return []
        hop = target
        while before[hop] != nodes[-1]:
            hop = before[hop]
        assert hop not in nodes, "a loop"
        nodes.append(hop)
    return nodes


def cost(reports: dict[int, Report], suspected: frozenset[int], nodes: list[int]) -> tuple | None:
    """Return the tiers of a path's cost, or None if one of its links is down."""
    unusable = lossy = ms = 0
    for one, other in itertools.pairwise(nodes):
        if other in reports[one].down or one in reports[other].down:
            return None
        if other in reports[one].no_tunnel or one in reports[other].no_tunnel:
            unusable += 1
        elif other in reports[one].lossy or one in reports[other].lossy:
            lossy += 1
        if all(report.round_trips is not None for report in reports.values()):
            ms += max(
                reports[one].round_trips.get(other, 1), reports[other].round_trips.get(one, 1)
            )
    relays = nodes[1:-1]
    for relay in relays:
        unusable += any(relay in report.no_forwarding for report in reports.values())
    return (
        unusable,
        len(suspected & {*relays}),
        lossy,
        ms,
        len(relays),
        sorted(relays, reverse=True),
    )


@given(REPORTS | TIMED_REPORTS, FEW_PEERS)
def test_packets_take_the_cheapest_path(
    reports: dict[int, Report], suspected: frozenset[int]
) -> None:
    costs = [
        cost(reports, suspected, [1, *relays, 6])
        for count in range(5)
        for relays in itertools.permutations(range(2, 6), count)
    ]
    taken = path(reports, 1, 6, suspected=suspected)
    cheapest = min((each for each in costs if each is not None), default=None)
    assert (cost(reports, suspected, taken) if taken else None) == cheapest


@given(ONLY_CUTS | TIMED_REPORTS)
def test_replies_take_the_same_relays(reports: dict[int, Report]) -> None:
    assert path(reports, 1, 6) == path(reports, 6, 1)[::-1]
