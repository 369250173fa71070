"""Resolves recursive next hops (BGP's NEXT_HOP) by the routes of other protocols.

Each distinct NEXT_HOP has one entry that all its routes share, as BIRD's hostentry does
(nest/rt-table.c, rt_update_hostentry).
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from podwire.agents.bird.core.config import Dest
from podwire.agents.bird.core.net import is_link_local
from podwire.agents.bird.core.path import METRIC_UNKNOWN, HostEntry, NextHop

if TYPE_CHECKING:
    from collections.abc import Set

    from podwire.agents.bird.core.routes.rib import Table


class Resolver:
    """The next hops of one table."""

    def __init__(self, table: Table) -> None:
        self._table = table
        # An entry lives as long as any received route with it, imported or not.
        self._entries: WeakValueDictionary[tuple[bytes, str], HostEntry] = WeakValueDictionary()
        # Addresses of our own interfaces: no valid next hops.
        self.local: Set[bytes] = frozenset()

    def entry(self, address: bytes, dev: str = "") -> HostEntry:
        """The shared entry of a next hop; ``dev`` is the interface of a link-local one."""
        found = self._entries.get((address, dev))
        if found is None:
            found = self._entries[address, dev] = HostEntry(address, dev)
            self._resolve(found)
        return found

    def refresh(self) -> None:
        """Resolve all again after other protocols' routes changed, and recalculate the table."""
        self._table.igp_changed = False
        moved = [entry for entry in list(self._entries.values()) if self._resolve(entry)]
        if moved:
            self._table.recalculate(moved)

    def _resolve(self, entry: HostEntry) -> bool:
        before = (entry.dest, entry.nexthops, entry.metric)
        if entry.dev:
            entry.dest, entry.metric = Dest.UNICAST, 0
            entry.nexthops = (NextHop(entry.address, entry.dev),)
            return False
        address, second = entry.address[:16], entry.address[16:]
        on_link = second if is_link_local(second) else address
        route = self._table.lookup_igp(address)
        entry.dest, entry.nexthops, entry.metric = Dest.UNREACHABLE, (), METRIC_UNKNOWN
        if route is not None and address not in self.local:
            entry.dest = route.dest
            # BIRD's rt_get_igp_metric: 0 on the link; kernel and static routes have no metric.
            via = any(nexthop.gateway for nexthop in route.nexthops)
            entry.metric = METRIC_UNKNOWN if via else 0
            entry.nexthops = tuple(
                NextHop(nexthop.gateway or on_link, nexthop.dev) for nexthop in route.nexthops
            )
        return (entry.dest, entry.nexthops, entry.metric) != before
