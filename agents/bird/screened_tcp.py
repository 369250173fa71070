"""Reads the OPEN of an incoming connection first, so that its neighbor can be configured on demand.

This is BIRD's ``neighbor range``, for any AS number.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, cast

from podwire.agents.bird.core.errors import BgpPeerError
from podwire.agents.bird.core.messages.message import HEADER_SIZE, MARKER, MAX_MESSAGE, OPEN, Open
from podwire.agents.bird.emulated_tcp import EmulatedTcp
from podwire.agents.bird.pending import MAX_PENDING
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.gate import Gate
    from podwire.emulator.net.aio.stack import StackNetwork

# How long a connection may take to send its OPEN.
OPEN_TIMEOUT_S: Final = 30.0


class ScreenedTcp(EmulatedTcp):
    """``admit(address, asn)`` configures a neighbor, or returns False to close its connection."""

    def __init__(
        self, network: StackNetwork, gate: Gate, admit: Callable[[int, int], bool], version: int = 4
    ) -> None:
        super().__init__(network, lambda neighbor: True, version=version)
        self.gate = gate
        self.admit = admit
        self.waiting: dict[asyncio.Transport, None] = {}

    def start(self, factory: Callable[[], asyncio.BaseProtocol], port: int) -> None:
        """Accept connections at ``port``; ``factory`` makes the protocol of each admitted one."""
        super().start(lambda: _Screening(self, factory), port)

    def close(self) -> None:
        """Refuse further connections, and close those that are not admitted yet."""
        super().close()
        waiting, self.waiting = self.waiting, {}
        for transport in waiting:
            transport.abort()


class _Screening(asyncio.Protocol):
    _transport: asyncio.Transport
    _timeout: asyncio.TimerHandle

    def __init__(self, tcp: ScreenedTcp, factory: Callable[[], asyncio.BaseProtocol]) -> None:
        self._tcp = tcp
        self._factory = factory
        self._data = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._timeout = asyncio.get_running_loop().call_later(OPEN_TIMEOUT_S, self._transport.abort)
        if len(self._tcp.waiting) < MAX_PENDING:
            self._tcp.waiting[self._transport] = None
        else:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timeout.cancel()
        self._tcp.waiting.pop(self._transport, None)

    def data_received(self, data: bytes) -> None:
        self._data += data
        if len(self._data) >= min(max(self._length, HEADER_SIZE), MAX_MESSAGE):
            self._transport.pause_reading()
            self._decide()

    @property
    def _length(self) -> int:
        return int.from_bytes(self._data[len(MARKER) : HEADER_SIZE - 1], "big")

    def _asn(self) -> int:
        """Return the sender's AS number; 0 if the message is not a valid OPEN."""
        if not self._data.startswith(MARKER) or self._data[HEADER_SIZE - 1] != OPEN:
            return 0
        try:
            return Open.parse(self._data[HEADER_SIZE : self._length]).true_as
        except BgpPeerError, IndexError:
            return 0

    def _decide(self) -> None:
        transport = self._transport
        if transport not in self._tcp.waiting or self._tcp.gate.holds(self._decide):
            return
        self.connection_lost(None)
        asn = self._asn()
        host = transport.get_extra_info("peername")[0].partition("%")[0]
        if not asn or not self._tcp.admit(parse_address(host), asn):
            transport.abort()
            return
        protocol = cast("asyncio.Protocol", self._factory())
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
        protocol.data_received(self._data)
