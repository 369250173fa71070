"""The interface that sockets need from their namespace."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Mapping
    from contextlib import AbstractContextManager

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.packet import Drop, DropReason, Packet
    from podwire.emulator.net.stack.records import AddrInfo
    from podwire.emulator.net.stack.skb import Skb


class SocketNamespace(Protocol):
    """The part of a network namespace below its sockets.

    ``oif`` is the device that is the scope of a link-local address.
    """

    @property
    def devices(self) -> Mapping[str, Device]:
        """The devices by name."""

    def addrs(self, version: int = 4) -> tuple[AddrInfo, ...]:
        """The addresses of one family."""

    def output(self, data: bytes, *, gso_size: int = 0, oif: str = "") -> Drop | None:
        """Send a locally generated IP packet; a Drop explains why it was not sent."""

    def count_drop(self, drop: Drop, carrier: Packet | Skb | None, device: str = "") -> Drop:
        """Count a drop, and return it."""

    def source_address(self, dst: int, oif: str = "") -> int | None:
        """The source address of a packet to ``dst``; None if there is no route."""

    def route_rejection(self, dst: int, src: int = 0, oif: str = "") -> DropReason | None:
        """Why packets to ``dst`` cannot be sent from here; None if they can."""

    def rejects_loopback_source(self, src: int, dst: int, oif: str) -> bool:
        """Whether an IPv4 loopback source may not take the route to ``dst``."""

    def route_mtu(self, dst: int, src: int = 0, oif: str = "") -> int:
        """The MTU of the route to ``dst``, in bytes."""

    def without_path_mtus(self, dst: int) -> AbstractContextManager[None]:
        """Make ``route_mtu`` ignore what routers have reported."""

    def hop_limit(self, dst: int, oif: str = "") -> int:
        """The default hop limit of IPv6 packets to ``dst``."""

    def is_local(self, ip: int) -> bool:
        """True for an address of this namespace (127/8 included)."""

    def poke(self) -> None:
        """Have ``handle_timer`` called soon: the sockets have something to send."""
