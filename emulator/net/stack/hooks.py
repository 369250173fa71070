"""The interfaces between the IP path, netfilter with its five hooks, and the sockets."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Drop, DropReason, Packet


class Hook(enum.IntEnum):
    """The five IPv4 hooks of linux/netfilter.h."""

    PREROUTING = 0
    INPUT = 1
    FORWARD = 2
    OUTPUT = 3
    POSTROUTING = 4


# For the path of every packet: a constant is faster to read than an enum's attribute.
PREROUTING: Final = Hook.PREROUTING
INPUT: Final = Hook.INPUT
FORWARD: Final = Hook.FORWARD
OUTPUT: Final = Hook.OUTPUT
POSTROUTING: Final = Hook.POSTROUTING


class AddressType(enum.IntEnum):
    """RTN_* of linux/rtnetlink.h, as -m addrtype sees them."""

    UNSPEC = 0
    UNICAST = 1
    LOCAL = 2
    BROADCAST = 3
    ANYCAST = 4
    MULTICAST = 5
    BLACKHOLE = 6
    UNREACHABLE = 7
    PROHIBIT = 8


class NamespaceView(Protocol):
    """What netfilter uses of its namespace."""

    def address_type(self, ip: int) -> AddressType: ...

    def address_type_on(self, ip: int, dev: str) -> AddressType:
        """The same where only the addresses of one device are local."""

    def reverse_path_ok(
        self, src: int, dev: str, *, loose: bool, accept_local: bool, dst: int = 0, mark: int = 0
    ) -> bool:
        """True if a reply to ``src`` would leave by ``dev``, or anywhere if ``loose``."""

    def primary_address(self, dev: str, dst: int) -> int | None:
        """The address MASQUERADE takes on ``dev`` for a packet to ``dst``; None if it has none."""

    def route_mtu(self, dst: int) -> int:
        """The path MTU to ``dst``, in bytes."""

    def route_rejection(self, dst: int) -> DropReason | None:
        """Why packets to ``dst`` cannot be sent; None if they can."""

    def invalidate_flows(self) -> None:
        """Called whenever a rule, policy or translation changes: cached flows are void."""


class PacketFilter(Protocol):
    """What the IP path uses of netfilter: one call for each hook, conntrack and NAT included.

    ``Hook.PREROUTING`` and ``Hook.OUTPUT`` look up or create the conntrack entry before the tables
    run; ``INPUT`` and ``POSTROUTING`` confirm it.  The packet is changed in place.
    """

    def hook(self, hook: Hook, packet: Packet, in_dev: str, out_dev: str) -> Drop | None: ...


class LocalDelivery(Protocol):
    """What the IP path uses of the sockets of a namespace."""

    def deliver(self, packet: Packet) -> Drop | None:
        """Take a UDP or TCP packet addressed to this namespace.

        Without a socket, return Drop(NO_SOCKET): for UDP with ``IcmpError.PORT_UNREACHABLE``, for
        TCP after sending the RST.
        """

    def icmp_error(self, packet: Packet) -> None:
        """An ICMP error arrived; its payload holds the start of a packet some socket sent."""

    def icmp_echo_reply(self, packet: Packet) -> None:
        """An ICMP echo reply arrived."""

    def close(self) -> None:
        """The namespace is being deleted."""
