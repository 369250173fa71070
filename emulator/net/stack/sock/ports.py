"""Local addresses and ports: which can be bound, and how the ephemeral range is searched."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base import linux
from podwire.emulator.net.addr import (
    IP_MAX,
    LOOPBACK6,
    V6,
    Addr,
    is_multicast,
    needs_scope,
    unmapped,
)

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace
    from podwire.emulator.net.stack.sock.settings import SocketSettings


class Binding(NamedTuple):
    """The local address of a socket, which is an IPv4 address also if it was given as mapped.

    ``version`` is the family of the socket, and ``device`` the scope of a link-local address.
    """

    ip: int
    version: int = 4
    v6only: bool = False
    device: str = ""

    def accepts(self, ip: int) -> bool:
        """Return True if the socket receives packets for the local address ``ip``."""
        if self.ip == V6:
            return ip > IP_MAX or not self.v6only
        return self.ip == ip or (not self.ip and ip <= IP_MAX)

    def conflicts(self, other: Binding) -> bool:
        """Return True if the two sockets cannot share a port (inet_rcv_saddr_equal)."""
        return self.accepts(other.ip) or other.accepts(self.ip)


_UNBOUND: Final = Binding(0)


def bind(ns: SocketNamespace, ip: int, v6only: bool, device: str = "") -> Binding:
    """Validate the address for bind(2); raises OSError: EADDRNOTAVAIL, EINVAL."""
    if ip <= IP_MAX:
        binding = Binding(ip) if ip else _UNBOUND
    else:
        ip = unmapped(Addr(ip))
        if (v6only and ip <= IP_MAX) or (needs_scope(ip) and not device):
            raise linux.error(linux.EINVAL)
        # Binding a specific IPv6 address sets IPV6_V6ONLY.
        binding = Binding(ip, 6, v6only or ip > V6, device if needs_scope(ip) else "")
    if ip not in (0, V6) and not ns.is_local(ip) and not (ip > IP_MAX and is_multicast(ip)):
        raise linux.error(linux.EADDRNOTAVAIL)
    return binding


def destination(local: Binding, ip: int) -> int:
    """Return the address on the wire for a peer; raises OSError if the socket cannot reach it."""
    if local.version == 4:
        if ip > IP_MAX:
            raise linux.error(linux.EAFNOSUPPORT)
        return ip
    ip = LOOPBACK6 if ip == V6 else unmapped(Addr(ip))
    if not (local.accepts(ip) if local.ip == V6 else (local.ip > IP_MAX) == (ip > IP_MAX)):
        raise linux.error(linux.ENETUNREACH)
    return ip


def scope_of(packet: Packet) -> str:
    """Return the device of a received packet if one of its addresses is link-local."""
    is_scoped = packet.src > IP_MAX and (needs_scope(packet.src) or needs_scope(packet.dst))
    return packet.in_dev if is_scoped else ""


def pick_port(
    rng: random.Random, settings: SocketSettings, taken: Callable[[int], bool]
) -> int | None:
    """Return a free ephemeral port, searching on from a random one; None if all are taken."""
    first, last = settings.port_range
    size = last - first + 1
    start = rng.randrange(size)
    for step in range(size):
        port = first + (start + step) % size
        if port not in settings.reserved_ports and not taken(port):
            return port
    return None
