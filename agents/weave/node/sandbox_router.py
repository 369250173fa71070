"""A copy of the router's data path, for the frames that ``podwire diagnose`` simulates."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.wire import ethernet
from podwire.emulator.net.wire.arp import Arp

if TYPE_CHECKING:
    from podwire.agents.weave.core.ipam.ring import Ring
    from podwire.agents.weave.core.mesh.mesh import Mesh
    from podwire.emulator.net.stack.packet import Drop

# In a larger mesh, an ARP request goes only to the peer whose range has the address.
MAX_FLOODED_PEERS: Final = 8


class SandboxRouter:
    """A ``UserspaceSwitch``; unless the router ``runs``, it loses all frames."""

    def __init__(self, mesh: Mesh, ring: Ring, device: str, ip: int, *, runs: bool) -> None:
        self.device, self.ip, self.port = device, ip, mesh.settings.port
        self._plane = mesh.data_plane.sandbox_copy(mesh.routes)
        self._ring = ring if len(mesh.routes.unicast) > MAX_FLOODED_PEERS else None
        self._runs = runs

    def capture(self, frame: bytes) -> Drop | None:
        """See ``UserspaceSwitch``."""
        owner = None
        if self._ring is not None and ethernet.ethertype(frame) == ethernet.ETHERTYPE_ARP:
            owner = self._ring.owner(Arp.parse(frame[ethernet.HEADER_LEN :]).target_ip)
        return self._plane.capture(frame, owner) if self._runs else None

    def receive_datagram(self, data: bytes, address: tuple[str, int]) -> None:
        """See ``UserspaceSwitch``."""
        if self._runs:
            self._plane.receive_datagram(data, address)

    def take_frames(self) -> list[bytes]:
        """See ``UserspaceSwitch``."""
        return self._plane.take_frames()

    def take_datagrams(self) -> list[tuple[bytes, tuple[str, int]]]:
        """See ``UserspaceSwitch``."""
        return self._plane.take_datagrams()
