"""TCP keepalive for the connections of clients, on real, emulated and simulated sockets."""

from __future__ import annotations

import contextlib
import socket
from asyncio.trsock import TransportSocket
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import asyncio

# Our transports return their ``keep_alive`` method as this extra info, which TLS passes on.
EXTRA_INFO: Final = "keep_alive"


class Probing(NamedTuple):
    """Probe after ``idle_s`` without data, then each ``interval_s``, up to ``probes`` times."""

    idle_s: int
    interval_s: int
    probes: int


# client-go pings an HTTP/2 connection after 30 s without data, and closes it 15 s later.
CLIENT_GO: Final = Probing(30, 5, 3)


def enable_keepalive(transport: asyncio.BaseTransport, probing: Probing) -> None:
    """Make a TCP connection fail if its peer is gone; leave other transports unchanged."""
    if (keep_alive := transport.get_extra_info(EXTRA_INFO)) is not None:
        keep_alive(*probing)
        return
    real = transport.get_extra_info("socket")
    if not isinstance(real, TransportSocket) or real.family == socket.AF_UNIX:
        return
    # macOS has another name for the idle time.
    idle_name = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"
    names = (idle_name, "TCP_KEEPINTVL", "TCP_KEEPCNT")
    with contextlib.suppress(OSError):  # already closed, which its protocol is about to learn
        for name, value in zip(names, probing, strict=True):
            real.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        real.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
