"""Reaches members that run on the host, outside the emulated network, such as a serf agent.

They reach the node as all programs of the host do (``NodeNetwork.host_ports``).
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.sockets.peer_uid import FOR_ALL, PeerUidCheck
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.net.udp.held_ports import HeldPorts

if TYPE_CHECKING:
    import socket

LOOPBACK: Final = Prefix.parse("127.0.0.0/8")


class HostSockets:
    """Real sockets that send from the node's real address ``host``."""

    def __init__(self, host: str, guard: PeerUidCheck = FOR_ALL) -> None:
        self._guard = guard
        self._host = host
        self._is_on_loopback = parse_ip(host) in LOOPBACK
        self._socket: socket.socket | None = None
        self._held: HeldPorts | None = None

    def reaches(self, ip: int) -> bool:
        """True for loopback addresses if the node has one itself, else for all others.

        A member advertises its own address.  So it cannot make a node send elsewhere than to where
        the cluster's own sockets are.
        """
        return (ip in LOOPBACK) == self._is_on_loopback

    def send(self, data: bytes, ip: int, port: int) -> None:
        """Send a datagram; it may be lost.  Responses arrive at the advertised port."""
        with contextlib.suppress(OSError):
            (self._socket or self._open()).sendto(data, (format_ip(ip), port))

    def _open(self) -> socket.socket:
        """Raise OSError if the host has lost the address, as a disconnected container has."""
        self._socket = self._guard.udp_socket()
        try:
            self._held = HeldPorts.hold_for(self._socket, self._host)
            self._socket.bind((self._host, self._held.ports[0] if self._held else 0))
        except OSError:
            self.close()
            raise
        return self._socket

    async def open_connection(
        self, host: str, port: int
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect; raises OSError."""
        return await asyncio.open_connection(host, port, local_addr=(self._host, 0))

    def close(self) -> None:
        """Close the socket."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None
        if self._held is not None:
            self._held.close()
            self._held = None
