"""The list of peers, and who takes over the addresses of one whose Node is gone."""

from __future__ import annotations

import pytest

from podwire.agents.weave.core.peer_list import (
    FOUNDER,
    MAX_UNLISTED,
    PEERS,
    UNLISTED,
    add,
    begin_takeover,
    elect_founder,
    founder_of,
    nodes_of,
    note_unlisted,
    remove,
)

ONE, TWO, THREE = "ce:31:e0:06:45:1a", "ce:31:e0:06:45:1b", "ce:31:e0:06:45:1c"
TAKER_OF_ONE = "kube-peers.weave.works/ce_31_e0_06_45_1a"


def listed(*peers: str) -> dict[str, str]:
    annotations: dict[str, str] = {"other": "kept"}
    for peer in peers:
        annotations = add(annotations, peer, {peer: f"node-{peer[-1]}"})
    return annotations


def test_the_list_is_written_as_upstream_does() -> None:
    assert listed(ONE) == {
        "other": "kept",
        PEERS: '{"Peers":[{"PeerName":"ce:31:e0:06:45:1a","NodeName":"node-a"}]}',
    }
    assert nodes_of(listed(ONE, TWO)) == {ONE: "node-a", TWO: "node-b"}
    assert add(listed(ONE, TWO), ONE, {ONE: "node-a"}) == listed(ONE, TWO)


def test_the_first_one_writes_the_whole_cluster() -> None:
    cluster = {ONE: "node-a", TWO: "node-b", THREE: "node-c"}
    assert nodes_of(add({}, TWO, cluster)) == cluster
    # A peer that is missing later was taken over.
    assert nodes_of(add(listed(ONE), TWO, cluster)) == {ONE: "node-a", TWO: "node-b"}


@pytest.mark.parametrize("text", ["", "[]", "{", '{"Peers":[{"PeerName":"x"}]}', '{"Peers":3}'])
def test_a_damaged_list_is_rewritten(text: str) -> None:
    assert nodes_of({PEERS: text}) == {}
    assert nodes_of(add({PEERS: text}, ONE, {ONE: "node-a"})) == {ONE: "node-a"}


def test_one_peer_at_a_time_takes_over() -> None:
    begun = begin_takeover(listed(ONE, TWO, THREE), ONE, TWO)
    assert begun is not None
    assert begun[TAKER_OF_ONE] == TWO
    assert begin_takeover(begun, ONE, THREE) is None
    # After a restart, the same peer continues the takeover.
    assert begin_takeover(begun, ONE, TWO) == begun
    done = remove(begun, ONE)
    assert done == listed(TWO, THREE) | {UNLISTED: listed(ONE)[PEERS]}
    assert begin_takeover(done, ONE, THREE) is None


def test_what_a_lost_peer_wanted_to_take_over_is_free_again() -> None:
    begun = begin_takeover(listed(ONE, TWO, THREE), ONE, TWO)
    assert begun is not None
    assert begin_takeover(remove(begun, TWO), ONE, THREE) is not None


def test_a_peer_that_is_back_is_not_taken_over() -> None:
    begun = begin_takeover(listed(ONE, TWO), ONE, TWO)
    assert begun is not None
    assert add(begun, ONE, {ONE: "node-a"}) == listed(ONE, TWO)


def test_the_first_peer_is_the_founder_even_after_its_removal() -> None:
    first, second = "02:00:00:00:00:01", "02:00:00:00:00:02"
    elected = elect_founder({FOUNDER: "damaged"}, first, {first: "a"})
    assert elected is not None
    assert nodes_of(elected) == {first: "a"}
    for each in (elected, remove(elected, first)):
        assert founder_of(each) == 0x020000000001
        assert elect_founder(each, second, {second: "b"}) is None


def test_only_the_latest_unlisted_nodes_are_recorded() -> None:
    full = note_unlisted({}, {str(number): "old" for number in range(MAX_UNLISTED)})
    recorded = nodes_of(note_unlisted(full, {"0": "again", ONE: "new"}), UNLISTED)
    assert [*recorded] == [*map(str, range(2, MAX_UNLISTED)), "0", ONE]
