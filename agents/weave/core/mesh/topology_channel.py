"""The gossip channel ``topology``.  An update is a set of names; their records are sent as they are
when the connection has room for them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.mesh.carried import Carried

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence, Set

    from podwire.agents.weave.core.mesh.topology import Merged, Topology

NAME: Final = "topology"


class TopologyChannel(Carried):
    """``on_update`` gets the names of the peers whose records have changed."""

    def __init__(self, topology: Topology, on_update: Callable[[Set[int]], None]) -> None:
        super().__init__(NAME)
        self._topology = topology
        self._on_update = on_update

    def full_state(self) -> Set[int]:
        return frozenset(self._topology.records)

    def _merge(self, data: bytes) -> Merged:
        merged = self._topology.merge(data)
        if merged.new:
            self._on_update(merged.new)
        return merged

    def merge_gossip(self, data: bytes, now: float) -> None:
        """What was new is passed on by ``on_update``, together with what comes soon after it."""
        self._merge(data)

    def merge_broadcast(self, sender: int, data: bytes, now: float) -> Set[int] | None:
        # Those behind this peer get the broadcast from no other peer.
        return self._merge(data).named or None

    def receive_unicast(self, sender: int, data: bytes, now: float) -> None:
        raise MeshError("unexpected topology gossip unicast")

    def join(self, waiting: Set[int], newer: Set[int]) -> Set[int]:
        return waiting | newer

    def payloads(self, update: Set[int]) -> Sequence[bytes]:
        if update >= self._topology.records.keys():
            return (self._topology.emit_all(),)
        return (self._topology.emit_part(update),)
