"""A control transport within one event loop, for virtual time.

It carries the same frames as a Unix socket, but uses no file descriptor and takes no time, so runs
are deterministic.  Handlers run in the context of the task that started to listen: they belong to
the server's simulated host and are cancelled when that host crashes.
"""

from __future__ import annotations

import asyncio
import contextvars
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.transport import not_listening

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.fault_tallies import NodeTallies, Watches
    from podwire.emulator.host.control.transport import Accept, Streams

# Undelivered bytes above which a writer's ``drain`` blocks, as with a full socket buffer.
MAX_PENDING_BYTES: Final = 256 * 1024


class InProcess:
    """The control channel of one simulated cluster; any string is an address."""

    def __init__(self) -> None:
        self._servers: dict[str, tuple[Accept, contextvars.Context]] = {}
        # By the address of each node; a function returns None while its node is down.
        self.tally_readers: dict[str, Callable[[Watches, Watches], NodeTallies | None]] = {}

    def tallies_of(
        self, address: str, watch: Watches = (), unwatch: Watches = ()
    ) -> NodeTallies | None:
        """Return a node's response to ``fault_tallies``; a call would reorder the loop's tasks."""
        read = self.tally_readers.get(address)
        return None if read is None else read(watch, unwatch)

    async def listen(self, address: str, accept: Accept) -> Callable[[], None]:
        """See ``ControlTransport``."""
        if address in self._servers:
            raise UsageError(f"another server is already listening on {address}")
        self._servers[address] = (accept, contextvars.copy_context())

        def stop() -> None:
            del self._servers[address]

        return stop

    async def connect(self, address: str) -> Streams:
        """See ``Connector``."""
        if address not in self._servers:
            raise not_listening(address)
        accept, context = self._servers[address]
        client, server = _PipeEnd(contextvars.copy_context()), _PipeEnd(context.copy())
        client.peer, server.peer = server, client
        reader, writer = server.streams()
        serving = asyncio.get_running_loop().create_task(
            accept(reader, writer), name="control.accept", context=context.copy()
        )
        # The client also sees the end of a task that is cancelled before its first step.
        serving.add_done_callback(lambda _: writer.close())
        return client.streams()


class _PipeEnd(asyncio.Transport):
    """One end of a bidirectional byte stream with flow control."""

    peer: _PipeEnd
    _protocol: asyncio.Protocol

    def __init__(self, context: contextvars.Context) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._context = context
        # Written by the peer and not yet delivered.
        self._pending = bytearray()
        self._is_reading = True
        self._is_writing = True
        self._is_closed = False
        self._wrote_eof = False
        self._read_eof = False

    def streams(self) -> Streams:
        reader = asyncio.StreamReader()
        self._protocol = asyncio.StreamReaderProtocol(reader)
        self._protocol.connection_made(self)
        return reader, asyncio.StreamWriter(self, self._protocol, reader, self._loop)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self.peer._is_closed:
            self.close()  # like EPIPE
        if self._is_closed:
            return
        self.peer._pending += data
        self.peer._schedule()
        if self._is_writing and len(self.peer._pending) > MAX_PENDING_BYTES:
            self._is_writing = False
            self._protocol.pause_writing()

    def write_eof(self) -> None:
        self._wrote_eof = True
        self.peer._schedule()

    def can_write_eof(self) -> bool:
        return True

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        self._schedule()

    def is_closing(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self.write_eof()
            self._loop.call_soon(self._finish, context=self._context)

    abort = close

    def _finish(self) -> None:
        if self._pending and self.peer._is_closed:
            self._protocol.data_received(bytes(self._pending))  # the peer's last response
        self._pending.clear()
        self.peer._resume_writing()
        self._protocol.connection_lost(None)

    def _resume_writing(self) -> None:
        if not (self._is_writing or self._is_closed):
            self._is_writing = True
            self._protocol.resume_writing()

    def _schedule(self) -> None:
        self._loop.call_soon(self._deliver, context=self._context)

    def _deliver(self) -> None:
        if self._is_closed or not self._is_reading:
            return
        if self._pending:
            data = bytes(self._pending)
            self._pending.clear()
            self._protocol.data_received(data)
            self.peer._resume_writing()
        if self.peer._wrote_eof and not self._read_eof:
            self._read_eof = True
            if not self._protocol.eof_received():
                self.close()
