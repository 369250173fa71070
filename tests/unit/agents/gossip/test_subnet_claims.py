"""Shares survive changes of the node list, and all claimants of a subnet agree on its owner."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.gossip.core.messages import MAX_META
from podwire.agents.gossip.core.routing import PodRoutes
from podwire.agents.gossip.core.streams import MemberRecord, MemberState
from podwire.agents.gossip.core.subnets import share_of
from podwire.agents.gossip.core.tags import SINCE, NodeTags, emit_tags, parse_tags
from podwire.emulator.net.addr import Prefix

SUBNET = Prefix.parse("10.244.1.0/24")
TAGS = NodeTags(1, (SUBNET,), 1, 2)
Claim = tuple[str, int]


def routes_of(own: str, claims: list[Claim]) -> PodRoutes:
    routes = PodRoutes(own, Prefix.parse("10.244.0.0/16"), 24)
    for name, since_ms in claims:
        meta = TAGS._replace(since_ms=since_ms).emit()
        routes.update(MemberRecord(name, 1, 1, meta, 1, MemberState.ALIVE, b""))
    return routes


@given(st.lists(st.integers(0, 7), unique=True))
def test_numbers_are_unique_and_the_first_nodes_keep_their_shares(now: list[int]) -> None:
    shares = {node: share_of(node, range(4), now) for node in now}
    assert len({number for number, _ in shares.values()}) == len(now)
    for node, (number, count) in shares.items():
        assert (number, count) == (node, 4) if node < 4 else 4 <= number < count


@pytest.mark.parametrize(
    ("a", "b", "winner"), [(9, 5, "b"), (9, 0, "b"), (5, 5, "a"), (0, 5, "a"), (0, 0, "a")]
)
def test_the_older_node_wins_and_the_first_name_a_tie(a: int, b: int, winner: str) -> None:
    route = routes_of("c", [("a", a), ("b", b)]).take_changes()[SUBNET]
    assert route is not None
    assert route.node == winner


@given(st.lists(st.tuples(st.sampled_from("abc"), st.integers(0, 3)), min_size=1))
def test_exactly_one_claimant_stays(history: list[Claim]) -> None:
    assert sum(not routes_of(name, history).lost for name in dict(history)) == 1


def test_the_age_is_left_out_if_it_is_invalid_or_does_not_fit() -> None:
    assert NodeTags.parse(emit_tags({**parse_tags(TAGS.emit()), SINCE: "May"})) == TAGS
    filling = {"x": "y" * (MAX_META - len(TAGS.emit()) - 8)}
    assert TAGS._replace(since_ms=5).emit(filling) == TAGS.emit(filling)
