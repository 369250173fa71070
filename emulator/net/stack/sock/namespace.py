"""The interface that sockets need from their namespace."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Drop, DropReason


class SocketNamespace(Protocol):
    """The part of a network namespace below its sockets."""

    def output(self, data: bytes, *, gso_size: int = 0) -> Drop | None:
        """Send a locally generated IPv4 packet; a Drop explains why it was not sent."""

    def source_address(self, dst: int) -> int | None:
        """The source address of a packet to ``dst``; None if there is no route."""

    def route_rejection(self, dst: int, src: int = 0) -> DropReason | None:
        """Why packets to ``dst`` cannot be sent from here; None if they can."""

    def route_mtu(self, dst: int, src: int = 0) -> int:
        """The MTU of the route to ``dst``, in bytes."""

    def is_local(self, ip: int) -> bool:
        """True for an address of this namespace (127/8 included)."""

    def poke(self) -> None:
        """Have ``handle_timer`` called soon: the sockets have something to send."""
