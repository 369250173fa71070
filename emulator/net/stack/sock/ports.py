"""Local addresses and ports: which can be bound, and how the ephemeral range is searched."""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import LOOPBACK6

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.sock.namespace import SocketNamespace
    from podwire.emulator.net.stack.sock.settings import SocketSettings

_LOOPBACK: Final = 0x7F000001


def check_local(ns: SocketNamespace, ip: int) -> None:
    """Raise EADDRNOTAVAIL unless ``ip`` is 0 or local; ::1 exists together with 127.0.0.1."""
    if ip and not ns.is_local(_LOOPBACK if ip == LOOPBACK6 else ip):
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")


def source_for_ipv6(ns: SocketNamespace, src: int, dst: int) -> int:
    """The source address where one end is ::1, which can only reach itself; raises OSError."""
    if dst != LOOPBACK6 or src not in (0, LOOPBACK6):
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
    check_local(ns, dst)
    return dst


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
