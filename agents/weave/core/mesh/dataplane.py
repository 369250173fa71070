"""Frames between the node's bridge and the neighbours."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.mesh import oversize
from podwire.agents.weave.core.mesh.names import format_name
from podwire.agents.weave.core.mesh.switch import Switch
from podwire.emulator.net.addr import format_mac
from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.wire import ethernet
from podwire.emulator.net.wire.ethernet import HEADER_LEN
from podwire.emulator.net.wire.sleeve import NAME_SIZE, MeshFrame

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.agents.weave.core.mesh.routes import Routes
    from podwire.agents.weave.core.mesh.sleeve import SleeveLink
    from podwire.agents.weave.core.mesh.switch import Copy

# Frames queued for the bridge; Linux's netdev_max_backlog.  The oldest are lost.
MAX_FRAMES: Final = 1000


class DataPlane:
    """The switch of the peer ``own``, and the links to its neighbours by their names."""

    def __init__(self, own: int, routes: Routes, clock: Callable[[], float]) -> None:
        self._own = own.to_bytes(NAME_SIZE, "big")
        self._clock = clock
        self._links: dict[bytes, SleeveLink] = {}
        self._frames: deque[bytes] = deque(maxlen=MAX_FRAMES)
        self._with_output: dict[SleeveLink, None] = {}
        self.switch = Switch(own, routes)

    def sandbox_copy(self, routes: Routes) -> DataPlane:
        """Return a copy for the sandbox of a diagnosis, which leaves this one unchanged."""
        other = DataPlane(int.from_bytes(self._own, "big"), routes, self._clock)
        other.switch.macs = dict(self.switch.macs)
        other._links = {
            name: each.sandbox_copy(other.has_output) for name, each in self._links.items()
        }
        return other

    def add(self, peer: int, link: SleeveLink) -> None:
        """Add a neighbour."""
        self._links[peer.to_bytes(NAME_SIZE, "big")] = link

    def remove(self, peer: int) -> None:
        """Remove a neighbour."""
        link = self._links.pop(peer.to_bytes(NAME_SIZE, "big"), None)
        if link is not None:
            self._with_output.pop(link, None)

    def has_output(self, link: SleeveLink) -> None:
        """A link has something to send."""
        self._with_output[link] = None

    def capture(self, frame: bytes, only_to: int | None = None) -> Drop | None:
        """Take a frame from the bridge; a broadcast can be limited to one peer.

        Returns a Drop if the frame's source is known at another peer.
        """
        if copies := self.switch.capture(frame, self._clock(), only_to):
            self._send(copies)
            return None
        source = ethernet.source(frame)
        if (peer := self.switch.remote_peer_of(source)) is None:
            return None
        detail = f"weave knows the source {format_mac(source)} at the peer {format_name(peer)}"
        return Drop(DropReason.MAC_INVALID_SOURCE, detail)

    def lacks_route_for(self, frame: bytes) -> bool:
        """Return whether a frame from the bridge is for a pod at an unreachable peer."""
        return self.switch.lacks_route_to(ethernet.destination(frame))

    def receive_datagram(self, data: bytes, address: tuple[str, int]) -> None:
        """Take a datagram; one that is not from a neighbour is ignored."""
        link = self._links.get(data[:NAME_SIZE])
        if link is None:
            return
        now = self._clock()
        for frame in link.receive_datagram(data, address):
            is_ours, copies = self.switch.receive(frame, now)
            if is_ours:
                self._frames.append(frame.frame)
            self._send(copies)

    def _send(self, copies: Iterable[Copy]) -> None:
        for hop, frame in copies:
            link = self._links.get(hop.to_bytes(NAME_SIZE, "big"))
            if link is None:
                continue
            if len(frame.frame) <= link.mtu + HEADER_LEN:
                link.send(*frame)
            else:
                self._send_large(link, frame)

    def _send_large(self, link: SleeveLink, frame: MeshFrame) -> None:
        fragments = oversize.fragment(frame.frame, link.mtu)
        for piece in fragments:
            link.send(frame.source, frame.destination, piece)
        if (
            not fragments
            and frame.source == self._own
            and not ethernet.is_group(ethernet.destination(frame.frame))
        ):
            reply = oversize.too_big_error(frame.frame, link.mtu)
            if reply is not None:
                self._frames.append(reply)

    def frames_in(self, datagram: bytes, address: tuple[str, int]) -> list[bytes] | None:
        """Return the frames in a datagram that was sent to a neighbour; None for any other."""
        link = next((each for each in self._links.values() if each.address == address), None)
        return None if link is None else link.frames_in(datagram)

    def take_frames(self) -> list[bytes]:
        """Frames for the bridge."""
        frames = list(self._frames)
        self._frames.clear()
        return frames

    def take_datagrams(self) -> list[tuple[bytes, tuple[str, int]]]:
        """Datagrams for the neighbours, and where to send them."""
        if not self._with_output:
            return []
        links, self._with_output = self._with_output, {}
        return [
            (datagram, link.address)
            for link in links
            for datagram in link.take_datagrams()
            if link.address is not None
        ]
