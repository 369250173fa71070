"""The comparison of known nodes with a new lookup."""

from __future__ import annotations

import pytest

from podwire.agents.weave.core.node_moves import Moves, Place, find_moves

A, B = Place("host-a", "ip-a"), Place("host-b", "ip-b")
BOTH = {"a": A, "b": B}


def test_only_new_nodes_arrive() -> None:
    assert find_moves({"a": A}, BOTH, set()) == Moves([], ["b"])


def test_nodes_that_exchange_hosts_depart_and_arrive() -> None:
    found = {"a": Place(B.host, A.ip), "b": Place(A.host, B.ip)}
    assert find_moves(BOTH, found, {"a", "b"}) == Moves(["a", "b"], ["a", "b"])


def test_a_node_that_is_no_longer_listed_departs() -> None:
    assert find_moves(BOTH, {"a": A}, set()) == Moves(["b"], [])


@pytest.mark.parametrize(
    ("other", "departed"), [(B, []), (Place(A.host, B.ip), ["a"]), (Place(B.host, A.ip), ["a"])]
)
def test_a_connected_node_stays_until_it_loses_an_address(
    other: Place, departed: list[str]
) -> None:
    assert find_moves({"a": A}, {"b": other}, {"a"}) == Moves(departed, ["b"])
