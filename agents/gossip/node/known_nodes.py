"""The addresses of the cluster's nodes, as one node knows them.

The tables rarely change, and all nodes start with equal ones.  A change therefore replaces a table
instead of modifying it, which lets the nodes of one process share the initial tables.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Self

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from podwire.agents.node_base.underlay_map import UnderlayEntry


class Directory:
    """The emulated addresses of nodes by their real ones, and the reverse."""

    def __init__(self, nodes: Collection[tuple[int, int]] = ()) -> None:
        """``nodes`` are pairs of a real and an emulated address."""
        self._emulated: Mapping[int, int] = dict(nodes)
        self._real: Mapping[int, int] = {emulated: real for real, emulated in nodes}

    def copy(self) -> Self:
        """Return an independent directory with the same nodes."""
        return copy.copy(self)

    def add(self, real: int, emulated: int) -> None:
        """Add or change a node."""
        self._emulated = _with(self._emulated, real, emulated)
        self._real = _with(self._real, emulated, real)

    def remove(self, emulated: int) -> None:
        """Forget a node."""
        real = self._real.get(emulated)
        if real is None:
            return
        self._real = _without(self._real, emulated)
        if self._emulated.get(real) == emulated:
            self._emulated = _without(self._emulated, real)

    def has_node(self, emulated: int) -> bool:
        """Return whether a node has this emulated address."""
        return emulated in self._real

    def emulated(self, real: int) -> int | None:
        """Return the emulated address of the node at a real address, or None."""
        return self._emulated.get(real)

    def real(self, emulated: int) -> int:
        """Return a node's real address; any other address is returned unchanged."""
        return self._real.get(emulated, emulated)


class KnownNodes:
    """``entries`` has the nodes by name, including the one that knows them."""

    def __init__(self, nodes: Iterable[UnderlayEntry]) -> None:
        self.entries: Mapping[str, UnderlayEntry] = {node.name: node for node in nodes}
        names: dict[str, tuple[str, ...]] = {}
        for node in self.entries.values():
            names[node.ip] = (*names.get(node.ip, ()), node.name)
        self._names: Mapping[str, tuple[str, ...]] = names

    def copy(self) -> Self:
        """Return an independent table with the same nodes."""
        return copy.copy(self)

    def names_at(self, ip: str) -> tuple[str, ...]:
        """Return the nodes with an emulated address: one, unless a member claims another's."""
        return self._names.get(ip, ())

    def put(self, node: UnderlayEntry) -> None:
        """Add or change a node."""
        self._release_address(node.name)
        self._names = _with(self._names, node.ip, (*self.names_at(node.ip), node.name))
        self.entries = _with(self.entries, node.name, node)

    def remove(self, name: str) -> None:
        """Forget a node."""
        self._release_address(name)
        self.entries = _without(self.entries, name)

    def _release_address(self, name: str) -> None:
        if name in self.entries:
            ip = self.entries[name].ip
            others = tuple(each for each in self.names_at(ip) if each != name)
            self._names = _with(self._names, ip, others) if others else _without(self._names, ip)


def _with[K, V](table: Mapping[K, V], key: K, value: V) -> Mapping[K, V]:
    return table if table.get(key) == value else {**table, key: value}


def _without[K, V](table: Mapping[K, V], key: K) -> Mapping[K, V]:
    remaining = dict(table)
    remaining.pop(key, None)
    return remaining
