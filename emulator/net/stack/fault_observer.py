"""The interface through which a kernel reports the packets that meet link faults."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.faults import Impairment
    from podwire.emulator.net.stack.devices.underlay import Egress
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Packet


class FaultObserver(Protocol):
    """Notices the packets that link faults match or miss; it must not change anything."""

    def at_nic(self, impairments: Sequence[Impairment], item: Egress) -> None:
        """Notice a batch that a NIC sends."""

    def at_pod(
        self, impairments: Sequence[Impairment], packet: Packet | None, *, is_arriving: bool
    ) -> None:
        """Notice a packet that is on its way from or to a pod; None is ARP or NDP."""

    def sent(self, ns: NetNs, data: bytes) -> None:
        """Notice an IP packet that a socket has sent, after this kernel has handled it."""

    def susceptible(self, incident: str, percent: float) -> None:
        """Notice a packet that triggers an incident with this probability."""

    def unroutable(self, frame: bytes) -> None:
        """Notice a frame for which the program of a tap device has no route."""
