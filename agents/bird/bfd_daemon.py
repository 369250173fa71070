"""BFD over UDP sockets on the node's loopback address.

``resolve`` maps a neighbor's emulated address to its real one.  No privileges are needed.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.bfd_sessions import SOURCE_PORTS, TTL, BfdSessions
from podwire.agents.bird.core.monitoring.bfd import (
    MULTIHOP_PORT,
    SINGLE_HOP_PORT,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.peer_uid import FOR_ALL
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.udp.held_ports import HeldPorts

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Callable

    from podwire.emulator.host.gate import Gate
    from podwire.emulator.host.sockets.peer_uid import PeerUidCheck, Senders

_TRIES: Final = 64
# The highest priority that needs no privilege; BIRD sets 7, which needs root.
PRIORITY: Final = 6
TOS_CONTROL: Final = 0xC0
_PACKET: Final = 128
_IP_RECVTTL: Final = 12
_INT: Final = struct.Struct("i")


class BfdDaemon(BfdSessions):
    """BFD over sockets of the host."""

    def __init__(
        self,
        host: str,
        rng: random.Random,
        log: logging.Logger,
        *,
        resolve: Callable[[int], str | None],
        name_of: Callable[[str], int | None],
        on_down: Callable[[int], None],
        arrives: Callable[[int], bool] = lambda neighbor: True,
        ports: tuple[int, int] = (SINGLE_HOP_PORT, MULTIHOP_PORT),
        nic: str = "eth0",
        guard: PeerUidCheck = FOR_ALL,
        is_node: Callable[[str], bool] = lambda host: False,
        gate: Gate | None = None,
        describe: Callable[[int], str] = format_ip,
    ) -> None:
        """``host`` is our sockets' address; ``on_down`` is called with a neighbour that failed.

        ``ports`` are those of one hop and of several, ``nic`` where neighbours of one hop are.
        ``guard`` drops packets of other users of the machine; for ``is_node`` see its ``senders``.
        """
        super().__init__(rng, log, on_down, gate, describe, lambda neighbor: nic)
        self._guard = guard
        self._is_node = is_node
        self._senders: dict[bool, Senders | None] = {}
        self._held: HeldPorts | None = None
        self._host = host
        self._resolve = resolve
        self._name_of = name_of
        # Whether a neighbor's packets pass the emulated machine's firewall.
        self._arrives = arrives
        self._ports = dict(zip((False, True), ports, strict=True))
        self._listeners: dict[bool, socket.socket] = {}
        self._sender: socket.socket | None = None

    def start(self) -> None:
        """Open the sockets; UsageError if a port is taken."""
        try:
            self._sender = self._make_sender()
            for multihop in self._ports:
                self._listen(multihop)
        except UsageError:
            self.close()
            raise

    def close(self) -> None:
        """Close the sockets; no packet is sent, since neighbours notice the end of BGP."""
        super().close()
        loop = asyncio.get_running_loop()
        for listener in self._listeners.values():
            loop.remove_reader(listener)
            listener.close()
        if self._sender is not None:
            self._sender.close()
        if self._held is not None:
            self._held.close()

    # -- sockets -----------------------------------------------------------------------------------

    def _listen(self, multihop: bool) -> None:
        port = self._ports[multihop]
        listener = self._guard.udp_socket()
        try:
            listener.setsockopt(socket.IPPROTO_IP, _IP_RECVTTL, 1)
            listener.bind((self._host, port))
        except OSError as error:
            listener.close()
            raise UsageError(
                f"BFD cannot listen on {self._host}:{port}: {error.strerror or error}"
            ) from None
        self._listeners[multihop] = listener
        self._senders[multihop] = self._guard.senders(self._host, port, "BFD", self._is_node)
        asyncio.get_running_loop().add_reader(listener, self._readable)

    def _make_sender(self) -> socket.socket:
        sender = self._guard.udp_socket()
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, TTL)
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, TOS_CONTROL)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, PRIORITY)
        for _ in range(_TRIES):
            port = self._rng.choice(SOURCE_PORTS)
            with contextlib.suppress(OSError):
                self._held = HeldPorts.hold_for(sender, self._host, port)
                sender.bind((self._host, port))
                return sender
        sender.close()
        raise UsageError(f"BFD found no free source port on {self._host}")

    def _read_all(self) -> None:
        now = asyncio.get_running_loop().time()
        for multihop, listener in self._listeners.items():
            senders = self._senders.get(multihop)
            while True:
                try:
                    data, ancillary, _, address = listener.recvmsg(_PACKET, 64)
                except BlockingIOError, InterruptedError:
                    break
                except OSError as error:
                    # An ICMP error of something sent earlier.
                    self._log.debug("bfd: %s", error)
                    continue
                if senders is not None and not senders.admits(address):
                    continue
                if multihop or _ttl(ancillary) == TTL:
                    neighbor = self._neighbor_at(address[0])
                    if neighbor is None or self._arrives(neighbor):
                        self._received(data, neighbor, multihop, now)

    def _neighbor_at(self, host: str) -> int | None:
        try:
            return self._name_of(host)
        except UsageError:
            return None

    def _send(self, neighbor: int, multihop: bool, data: bytes) -> None:
        host = self._resolve(neighbor)
        if host is None or self._sender is None:
            return
        # A full buffer or a refused port is a lost packet, which is what BFD is about.
        with contextlib.suppress(OSError):
            self._sender.sendto(data, (host, self._ports[multihop]))


def _ttl(ancillary: list[tuple[int, int, bytes]]) -> int:
    for level, kind, value in ancillary:
        if level == socket.IPPROTO_IP and kind == socket.IP_TTL:
            return int(_INT.unpack_from(value)[0])
    return 0
