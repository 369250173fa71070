"""The tables of addresses, whose copies share their contents until one of them changes."""

from __future__ import annotations

from podwire.agents.gossip.node.known_nodes import Directory, KnownNodes
from podwire.agents.node_base.underlay_map import UnderlayEntry


def entry(name: str, ip: str) -> UnderlayEntry:
    return UnderlayEntry(name, ip, "02:00:00:00:00:01", "127.0.0.1", 8472, 8473)


def test_a_change_of_a_directory_does_not_show_in_its_copies() -> None:
    original = Directory([(1, 101), (2, 102)])
    changed = original.copy()
    changed.add(3, 103)
    changed.remove(101)
    changed.remove(999)
    assert [changed.emulated(real) for real in (1, 2, 3)] == [None, 102, 103]
    assert [changed.real(emulated) for emulated in (101, 102, 103)] == [101, 2, 3]
    assert [original.emulated(real) for real in (1, 2, 3)] == [101, 102, None]
    assert [original.real(emulated) for emulated in (101, 102, 103)] == [1, 2, 103]


def test_a_removed_node_leaves_its_real_address_to_its_successor() -> None:
    directory = Directory([(1, 101)])
    directory.add(1, 102)
    directory.remove(101)
    assert directory.emulated(1) == 102


def test_a_change_of_known_nodes_does_not_show_in_their_copies() -> None:
    a, b, c = entry("a", "10.0.0.1"), entry("b", "10.0.0.2"), entry("c", "10.0.0.2")
    original = KnownNodes([a, b, c])
    changed = original.copy()
    changed.put(moved := entry("a", b.ip))
    changed.remove("b")
    assert changed.entries == {"a": moved, "c": c}
    assert (changed.names_at(a.ip), changed.names_at(b.ip)) == ((), ("c", "a"))
    assert original.entries == {"a": a, "b": b, "c": c}
    assert (original.names_at(a.ip), original.names_at(b.ip)) == (("a",), ("b", "c"))
