"""Switching of Ethernet frames: the whole mesh is one segment.

The location of a MAC address is learned from frames and never gossiped.  A frame carries the names
of the peer it entered at and of the one it is for, so peers on its path need not know its address.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.wire import ethernet
from podwire.emulator.net.wire.sleeve import MeshFrame

if TYPE_CHECKING:
    from podwire.agents.weave.core.mesh.routes import Routes

# An address is forgotten after this time without frames (upstream's macMaxAge).
MAC_AGE_S: Final = 600.0
# Addresses of the whole mesh: 200 nodes with 110 pods, and room for what lies behind them.  New
# ones are not learned beyond that; their frames are broadcast.  Upstream has no limit.
MAX_MACS: Final = 1 << 16
# Spanning tree's address; bridges do not forward it either.
_STP: Final = bytes.fromhex("0180c2000000")


class KnownMac(NamedTuple):
    """Where an address is, and when it last sent a frame."""

    peer: bytes
    seen_at: float


class Copy(NamedTuple):
    """A frame to send to a neighbour."""

    next_hop: int
    frame: MeshFrame


class Switch:
    """The switch of the peer ``own``."""

    def __init__(self, own: int, routes: Routes) -> None:
        self._own = own.to_bytes(6, "big")
        self._routes = routes
        self.macs: dict[bytes, KnownMac] = {}
        # The addresses at peers that are gone; at most ``MAX_MACS``.
        self._lost: set[bytes] = set()

    def capture(self, frame: bytes, now: float, only_to: int | None = None) -> list[Copy]:
        """Take a frame from the node's bridge; a broadcast can be limited to one peer."""
        destination, source = ethernet.destination(frame), ethernet.source(frame)
        known = self.macs.get(source)
        if known is not None and known.peer != self._own:
            # As upstream, assume a loop: the frame came out of the mesh here.
            return []
        self._learn(source, self._own, known, now)
        if destination == _STP:
            return []
        there = self.macs.get(destination)
        if there is None and only_to is not None:
            return self._unicast(self._own, only_to.to_bytes(6, "big"), frame)
        if there is None:
            return self._broadcast(self._own, frame)
        return [] if there.peer == self._own else self._unicast(self._own, there.peer, frame)

    def remote_peer_of(self, mac: bytes) -> int | None:
        """Return the other peer at which an address was last seen, if there is one."""
        known = self.macs.get(mac)
        if known is None or known.peer == self._own:
            return None
        return int.from_bytes(known.peer, "big")

    def receive(self, frame: MeshFrame, now: float) -> tuple[bool, list[Copy]]:
        """Take a frame from a neighbour; returns if it goes to the bridge, and copies to send."""
        if frame.destination != self._own:
            return False, self._unicast(frame.source, frame.destination, frame.frame)
        source = ethernet.source(frame.frame)
        self._learn(source, frame.source, self.macs.get(source), now)
        there = self.macs.get(ethernet.destination(frame.frame))
        if there is not None and there.peer == self._own:
            return True, []
        return True, self._broadcast(frame.source, frame.frame)

    def _learn(self, mac: bytes, peer: bytes, known: KnownMac | None, now: float) -> None:
        if ethernet.is_group(mac):
            # No station has a group's address.
            return
        if known is None and len(self.macs) >= MAX_MACS:
            self.forget_old(now)
            if len(self.macs) >= MAX_MACS:
                return
        if known is None:
            self._lost.discard(mac)
        self.macs[mac] = KnownMac(peer, now)

    def _unicast(self, source: bytes, destination: bytes, frame: bytes) -> list[Copy]:
        name = int.from_bytes(destination, "big")
        hop = self._routes.unicast.get(name)
        return [] if hop is None else [Copy(hop, MeshFrame(source, destination, frame))]

    def _broadcast(self, source: bytes, frame: bytes) -> list[Copy]:
        return [
            Copy(hop, MeshFrame(source, hop.to_bytes(6, "big"), frame))
            for hop in self._routes.broadcast(int.from_bytes(source, "big"))
        ]

    def forget_old(self, now: float) -> None:
        """Forget addresses that have been silent."""
        self.macs = {
            mac: known for mac, known in self.macs.items() if known.seen_at > now - MAC_AGE_S
        }

    def forget_peer(self, name: int) -> None:
        """Forget all addresses at a peer that is gone."""
        peer = name.to_bytes(6, "big")
        lost = {mac for mac, known in self.macs.items() if known.peer == peer}
        self._lost = lost if len(self._lost) + len(lost) > MAX_MACS else self._lost | lost
        self.macs = {mac: known for mac, known in self.macs.items() if mac not in lost}

    def lacks_route_to(self, mac: bytes) -> bool:
        """Return whether an address was last seen at another peer, which is unreachable."""
        if mac not in self.macs:
            return mac in self._lost
        peer = self.remote_peer_of(mac)
        return peer is not None and peer not in self._routes.unicast
