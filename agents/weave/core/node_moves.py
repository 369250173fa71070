"""Compares the known addresses of separately started nodes with a new lookup."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Set


class Place(NamedTuple):
    """A node's host address and emulated address."""

    host: str
    ip: str


class Moves(NamedTuple):
    """The names of the nodes whose known place is no longer valid, and of those with a new one."""

    departed: list[str]
    arrived: list[str]


def find_moves(
    known: Mapping[str, Place], found: Mapping[str, Place], connected: Set[str]
) -> Moves:
    """Return how the lookup ``found`` changes the ``known`` places.

    A node that the lookup lacks stays while it is ``connected`` and no other has its addresses: it
    may have just started, or its Node may have been deleted by mistake.
    """
    arrived = [name for name, place in found.items() if known.get(name) != place]
    hosts = {place.host for place in found.values()}
    ips = {place.ip for place in found.values()}

    def has_departed(name: str, place: Place) -> bool:
        if name in found:
            return found[name] != place
        return name not in connected or place.host in hosts or place.ip in ips

    return Moves([name for name, place in known.items() if has_departed(name, place)], arrived)
