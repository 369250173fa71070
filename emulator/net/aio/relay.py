"""Joins two byte streams, of real or emulated sockets.

Used where the host meets the emulated network: a NodePort's listening socket, and the addresses of
processes that have no emulated kernel (API server, etcd).
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import socket
import struct
from typing import TYPE_CHECKING, Final, cast

from podwire.emulator.base import task_order
from podwire.emulator.net.aio.stack_transport import StackTransport

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    # Connects a protocol of this factory, as ``create_connection`` does.
    Dial = Callable[[Callable[[], asyncio.Protocol]], Awaitable[object]]
    # Starts to connect a protocol, and reports a failure later; returns a call that cancels it.
    Start = Callable[[asyncio.Protocol, Callable[[OSError], None]], Callable[[], object]]

# Idle time, interval and number of probes once one end has sent all: then the other may be the last
# that knows of the connection.  Linux forgets one that no program has open after a minute.
KEEPALIVE: Final = (10.0, 10.0, 5)
# One read of a fast peer: as much as a super-segment of the emulated TCP carries.
CHUNK_BYTES: Final = 64 * 1024
# How long ``join`` waits for the second end of file after the first: Linux's tcp_fin_timeout.
HALF_CLOSED_S: Final = 60.0


class Relays:
    """The relays of a server's connections.

    An end of file is passed on as one (half-close), a reset or a failed dial as a reset.  They are
    protocols, not streams with tasks: bytes are sent in the step of the loop in which they came.
    """

    def __init__(self, log: logging.Logger, level: int = logging.INFO) -> None:
        """Failures are logged at ``level``."""
        self._log = log
        self._level = level
        self._open: dict[_Accepted, None] = {}

    def __len__(self) -> int:
        return len(self._open)

    def factory(self, dial: Dial, what: str) -> Callable[[], asyncio.Protocol]:
        """For ``create_server``: each connection is joined to the one that ``dial`` opens."""
        return self.factory_without_tasks(functools.partial(dial_in_task, dial), what)

    def factory_without_tasks(self, start: Start, what: str) -> Callable[[], asyncio.Protocol]:
        """Like ``factory``, for a network that can connect without a coroutine."""

        def report(text: str) -> None:
            self._log.log(self._level, "%s: %s", what, text)

        return lambda: _Accepted(start, report, self._open)

    def splice(self, accepted: asyncio.Transport, dialed: asyncio.Transport, what: str) -> None:
        """Join two connections that are open already."""

        def start(protocol: asyncio.Protocol, _: object) -> Callable[[], object]:
            dialed.set_protocol(protocol)
            protocol.connection_made(dialed)
            return lambda: None

        protocol = self.factory_without_tasks(start, what)()
        accepted.set_protocol(protocol)
        protocol.connection_made(accepted)

    def cancel(self) -> None:
        """Close all relayed connections."""
        for accepted in [*self._open]:
            accepted.close()


def dial_in_task(
    dial: Dial, protocol: asyncio.Protocol, failed: Callable[[OSError], None]
) -> Callable[[], object]:
    """Make a ``Start`` of a ``Dial``."""

    async def connect() -> None:
        try:
            await dial(lambda: protocol)
        except OSError as error:
            failed(error)

    return asyncio.get_running_loop().create_task(connect(), name="relay.dial").cancel


class _End(asyncio.Protocol):
    """One of a relay's two connections; what it receives goes to the other."""

    __slots__ = ("_early", "_has_eof", "_other", "_report", "_transport")

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report
        self._transport: asyncio.Transport | None = None
        self._other: _End | None = None
        # What came before there was another end: two reads at most, for reading pauses then.
        self._early = b""
        self._has_eof = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def join(self, other: _End) -> None:
        """Begin to pass on; both are connected."""
        assert self._transport is not None
        self._other, other._other = other, self
        if early := self._early:
            self._early = b""
            self._transport.resume_reading()
            self.data_received(early)
        if self._has_eof:
            self.eof_received()

    def data_received(self, data: bytes) -> None:
        if self._other is not None:
            if (far := self._other._transport) is not None and not far.is_closing():
                far.write(data)
        elif self._transport is not None:
            # Most clients send one request and wait, and pausing costs two system calls.
            if self._early:
                self._transport.pause_reading()
            self._early += data

    def eof_received(self) -> bool:
        self._has_eof = True
        other = self._other
        if other is None or (far := other._transport) is None:
            return True
        if other._has_eof or not far.can_write_eof():
            self.close()
            return True
        try:
            far.write_eof()
        except OSError as error:
            self._fail(f"reset: {error}")
        if isinstance(far, StackTransport):
            far.keep_alive(*KEEPALIVE)
        return True

    def pause_writing(self) -> None:
        if self._other is not None and self._other._transport is not None:
            self._other._transport.pause_reading()

    def resume_writing(self) -> None:
        if self._other is not None and self._other._transport is not None:
            self._other._transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        if exc is None:
            self.close()
        else:
            self._fail(f"reset: {exc}")
        self._other = None

    def close(self) -> None:
        """Close both connections when they have sent what they have."""
        for transport in self._transports():
            transport.close()

    def _fail(self, text: str) -> None:
        """Close with a RST: a real socket needs SO_LINGER 0 for that, an emulated one ``abort``."""
        self._report(text)
        for transport in self._transports():
            if (real := transport.get_extra_info("socket")) is not None:
                with contextlib.suppress(OSError):
                    real.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            transport.abort()

    def _transports(self) -> list[asyncio.Transport]:
        ends = (self, self._other)
        return [end._transport for end in ends if end is not None and end._transport is not None]


class _Dialed(_End):
    __slots__ = ("_accepted",)

    def __init__(self, accepted: _Accepted) -> None:
        super().__init__(accepted._report)
        self._accepted = accepted

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._accepted._cancel_dial = None
        if self._accepted._transport is None:
            self._fail("reset: the client disconnected")
        else:
            self._accepted.join(self)


class _Accepted(_End):
    __slots__ = ("_cancel_dial", "_open", "_start")

    def __init__(
        self, start: Start, report: Callable[[str], None], open_ones: dict[_Accepted, None]
    ) -> None:
        super().__init__(report)
        self._start = start
        self._cancel_dial: Callable[[], object] | None = None
        self._open = open_ones

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._open[self] = None
        self._cancel_dial = self._start(_Dialed(self), self._dial_failed)

    def _dial_failed(self, error: OSError) -> None:
        self._cancel_dial = None
        self._fail(f"not connected: {error}")

    def connection_lost(self, exc: Exception | None) -> None:
        self._open.pop(self, None)
        cancel, self._cancel_dial = self._cancel_dial, None
        if cancel is not None:
            cancel()
        super().connection_lost(exc)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(CHUNK_BYTES):
        writer.write(data)
        await writer.drain()
    if writer.can_write_eof():
        writer.write_eof()
    if isinstance(writer.transport, StackTransport):
        writer.transport.keep_alive(*KEEPALIVE)


Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def join(one: Stream, other: Stream) -> None:
    """Carry bytes between two connections until they end, then close both.

    An end of file is passed on as one (half-close).  With TLS, which cannot end in one direction
    only, it closes both connections.
    """
    (reader, writer), (far_reader, far_writer) = one, other
    copies = [
        asyncio.create_task(_copy(reader, far_writer), name="join.out"),
        asyncio.create_task(_copy(far_reader, writer), name="join.back"),
    ]
    try:
        done, pending = await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)
        has_failed = any(copy.exception() for copy in done)
        if pending and not has_failed and writer.can_write_eof() and far_writer.can_write_eof():
            await asyncio.wait(pending, timeout=HALF_CLOSED_S)
    finally:
        for copy in copies:
            copy.cancel()
        await task_order.join(*copies)
        for end in (writer, far_writer):
            end.close()
