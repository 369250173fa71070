"""Flows between machines share their walks, but each thing that they depend on is tried."""

from __future__ import annotations

from itertools import permutations

import pytest

from podwire.diagnosis.core.flows.flow_cover import ATTEMPTS, Cover, aspects
from podwire.diagnosis.core.model.attempt import Flow

FLOW = Flow("node-0", "a", "b", 80, "tcp")
INPUTS = {"flow": FLOW, "near": (1, 2), "far": (3, 4), "transit": {"a": 5, "b": 6, "c": 5, "d": 6}}
SOURCE, DESTINATION, THERE, BACK, ROUTERS = range(5)


@pytest.mark.parametrize(
    ("change", "affected"),
    [
        ({"flow": FLOW._replace(source="c")}, {SOURCE, BACK}),
        ({"flow": FLOW._replace(address="d")}, {DESTINATION, THERE}),
        ({"flow": FLOW._replace(port=81)}, {SOURCE, DESTINATION, ROUTERS}),
        ({"flow": FLOW._replace(protocol="udp")}, {SOURCE, DESTINATION, ROUTERS}),
        ({"flow": FLOW._replace(full_size=False)}, {SOURCE, DESTINATION, THERE, BACK, ROUTERS}),
        ({"near": (9, 2)}, {SOURCE}),
        ({"near": (1, 9)}, {THERE}),
        ({"far": (9, 4)}, {DESTINATION}),
        ({"far": (3, 9)}, {BACK}),
        ({"transit": {"a": 9, "b": 6}}, {ROUTERS}),
        ({"transit": {"a": 5, "b": 9}}, {ROUTERS}),
    ],
)
def test_each_input_changes_only_the_aspects_that_depend_on_it(change, affected):
    before, after = aspects(**INPUTS), aspects(**INPUTS | change)
    assert {index for index in range(5) if before[index] != after[index]} == affected


def test_aspects_of_different_kinds_are_never_equal():
    assert len(set(aspects(FLOW._replace(address="a"), (1, 1), (1, 1), {"a": 1}))) == 5


def mesh(size):
    """Return flows between all machines; each depends on its sender and on its receiver."""
    return {(one, other): (one, size + other) for one, other in permutations(range(size), 2)}


def test_a_healthy_mesh_needs_a_linear_number_of_walks_in_one_round():
    flows = mesh(20)
    cover = Cover(flows)
    chosen = cover.choose()
    assert {aspect for flow in chosen for aspect in flows[flow]} == set(range(40))
    assert len(chosen) < 40
    # No machine is in so many flows that its failure would leave the others untested.
    assert max(sum(machine in flow for flow in chosen) for machine in range(20)) <= 10
    cover.add_working(chosen)
    assert cover.choose() == []


@pytest.mark.parametrize("broken", [0, 7, 25])
def test_further_rounds_clear_all_aspects_but_the_broken_one(broken):
    flows = mesh(20)
    cover = Cover(flows)
    walked, cleared = [], set()
    for _ in range(ATTEMPTS):
        chosen = cover.choose()
        working = [flow for flow in chosen if broken not in flows[flow]]
        cover.add_working(working)
        walked += chosen
        cleared.update(*(flows[flow] for flow in working))
    assert cleared == set(range(40)) - {broken}
    assert len(walked) == len(set(walked))
    assert len(chosen) == 1


def test_a_retry_prefers_the_flow_with_the_fewest_doubtful_aspects():
    flows = {"all": (1, 2, 3), "both": (1, 2), "one": (1,), "other": (2,), "rest": (3,)}
    cover = Cover(flows)
    assert cover.choose() == ["all"]
    cover.add_working([])
    assert sorted(cover.choose()) == ["one", "other", "rest"]
