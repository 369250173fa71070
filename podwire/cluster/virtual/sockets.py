"""The host sockets of components in virtual time.

Components open their sockets on the host through ``RoleEnv.guard``.  In a simulated world these
are sockets of the fabric, which ``SimLoop`` accepts in place of real ones.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections import deque
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.host.sockets.peer_uid import PeerUidCheck

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.sim.datagram import SimDatagramTransport
    from podwire.emulator.net.sim.fabric import Fabric
    from podwire.emulator.net.sim.server import SimServer

# Datagrams that a UDP socket holds until they are read; Linux's default buffer fits about as many.
MAX_DATAGRAMS: Final = 256
# The fabric has no routers, so every datagram arrives with the highest TTL.
_TTL: Final = [(socket.IPPROTO_IP, socket.IP_TTL, struct.pack("i", 255))]


class SimGuard(PeerUidCheck):
    """Opens sockets on the simulated host of the calling task, which has no other users."""

    def __init__(self, fabric: Fabric) -> None:
        super().__init__(is_open=True)
        self._fabric = fabric

    def listen(self, host: str, port: int, what: str, **_: object) -> Any:
        """See ``PeerUidCheck``."""
        return self._fabric.listen([host], port)

    def listen_unix(self, path: str, mode: int) -> Any:
        """See ``PeerUidCheck``."""
        server = self._fabric.listen([None], 0)
        self._fabric.unix_sockets[path] = server.getsockname()
        return _UnixListener(server)

    def udp_socket(self) -> Any:
        """See ``PeerUidCheck``."""
        return SimUdpSocket(self._fabric)

    def for_all(self) -> PeerUidCheck:
        """See ``PeerUidCheck``."""
        return self


class _UnixListener(NamedTuple):
    socket: SimServer

    def unlink(self) -> None:
        """Do nothing: there is no file."""


class SimUdpSocket(asyncio.DatagramProtocol):
    """The part of a non-blocking ``socket.socket`` that components use for UDP."""

    def __init__(self, fabric: Fabric) -> None:
        # Called when a datagram arrives.
        self.on_readable: Callable[[], object] | None = None
        self._fabric = fabric
        self._bound: SimDatagramTransport | None = None
        self._received: deque[tuple[bytes, Any]] = deque()

    @property
    def is_readable(self) -> bool:
        return bool(self._received)

    def setsockopt(self, *_: object) -> None:
        """Do nothing: simulated datagrams have no IP headers."""

    def bind(self, address: tuple[str, int]) -> None:
        self._bound, _ = self._fabric.open_datagram(lambda: self, address, None)

    def sendto(self, data: bytes, address: tuple[str, int]) -> None:
        assert self._bound is not None, "bind() first"
        self._bound.sendto(data, address)

    def recvmsg(self, size: int, _ancillary: int) -> tuple[bytes, Any, int, Any]:
        if not self._received:
            raise BlockingIOError
        data, source = self._received.popleft()
        return data[:size], _TTL, 0, source

    def close(self) -> None:
        if self._bound is not None:
            self._bound.close()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if len(self._received) < MAX_DATAGRAMS:
            self._received.append((data, addr))
        if self.on_readable is not None:
            self.on_readable()
