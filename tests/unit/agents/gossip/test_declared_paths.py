"""When a node has all the paths that a declared topology allows."""

from __future__ import annotations

from podwire.agents.gossip.core.declared_paths import has_all_paths
from podwire.agents.gossip.core.links.report import Report, with_report
from podwire.agents.gossip.core.streams import MemberRecord, MemberState
from podwire.emulator.net.graphs.graph import Graph

# A line of four, and an isolated node.
GRAPH = Graph(5, frozenset({(0, 1), (1, 2), (2, 3)}), names=(*"abcde",))
RELAYS = {"b": "", "c": "b", "d": "bc"}


def is_ready(relays: dict[str, str], live: str = "abcde", reporting: str = "cd") -> bool:
    records = {}
    for name in live:
        meta = with_report(b"", Report(down=frozenset([ord("a")] if name in reporting else [])))
        records[name] = MemberRecord(name, ord(name), 7946, meta, 1, MemberState.ALIVE, b"")
    return has_all_paths(GRAPH, records["a"], records, relays.get)


def test_only_connected_nodes_need_a_route() -> None:
    assert is_ready(RELAYS)
    assert not is_ready({"b": "", "c": "b"})


def test_a_missing_link_behind_the_first_relay_is_no_path() -> None:
    assert not is_ready(RELAYS | {"d": "b"})


def test_the_nodes_behind_a_failed_one_are_not_awaited() -> None:
    assert is_ready({"b": ""}, live="abde")


def test_a_distant_node_must_have_heard_of_this_one() -> None:
    assert not is_ready(RELAYS, reporting="c")
