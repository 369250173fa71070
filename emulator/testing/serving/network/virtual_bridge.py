"""The connection behind a blocking socket in virtual time.

The thread's socket becomes one end of a Unix socket pair, which delivers data synchronously.  The
thread never waits in the kernel: it waits for an event, so that the simulation can advance.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import threading
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.testing.instances.instance import Instance
    from podwire.emulator.testing.serving.network.transports import PodTransport

CHUNK_BYTES: Final = 64 * 1024
WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class VirtualBridge(asyncio.Protocol):
    """Copies data between a connection in the pod and the socket ``near``."""

    def __init__(self, instance: Instance, transport: PodTransport) -> None:
        self.near, self.far = socket.socketpair()
        self.far.setblocking(False)
        self._instance = instance
        self._context = instance.context()
        self._transport = transport
        self._changed = threading.Event()
        self._unread = bytearray()
        self._has_eof = False
        self._is_lost = False
        self._is_paused = False
        self._is_closed = False
        self._error: Exception | None = None
        instance.sockets[self] = self._end
        transport.start(self)

    # -- in the thread -----------------------------------------------------------------------------

    def call(self, function: Callable[..., Any], sock: socket.socket, *args: Any) -> Any:
        """Call a method of the socket, and wait in virtual time while it would block."""
        loop, timeout = self._instance.loop, sock.gettimeout()
        deadline = loop.time() + (timeout or 0)
        while True:
            self._changed.clear()
            sock.settimeout(0)
            try:
                result = function(sock, *args)
            except WOULD_BLOCK:
                if timeout == 0:
                    raise
            else:
                if result in (b"", 0) and self._error is not None:
                    raise self._error
                return result
            finally:
                sock.settimeout(timeout)
                self.wake()
            if not self._changed.wait(None if timeout is None else deadline - loop.time()):
                raise TimeoutError("timed out")

    def wake(self, *, is_closed: bool = False) -> None:
        """Have the event loop copy what the thread has sent, or what it now has room for."""
        self._is_closed |= is_closed
        if not self._instance.loop.is_closed():
            self._instance.loop.call_soon_threadsafe(self._copy, context=self._context.copy())

    # -- on the event loop -------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        self._unread += data
        self._transport.pause_reading()
        self._copy()

    def eof_received(self) -> bool:
        self._has_eof = True
        self._copy()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self._error, self._is_lost = self._error or exc, True
        self._copy()

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self._copy()

    def _copy(self) -> None:
        if self.far.fileno() < 0:
            return
        with contextlib.suppress(OSError):
            self._copy_to_pod()
        with contextlib.suppress(OSError):
            self._copy_to_thread()
        if self._is_closed or (self._is_lost and not self._unread):
            self._transport.close()
            self._end()

    def _copy_to_pod(self) -> None:
        while self._is_closed or not self._is_paused:
            if not (data := self.far.recv(CHUNK_BYTES)):
                self._transport.write_eof()
                return
            self._transport.write(data)
            self._changed.set()

    def _copy_to_thread(self) -> None:
        while self._unread:
            del self._unread[: self.far.send(self._unread)]
            self._changed.set()
        self._transport.resume_reading()
        if self._has_eof:
            self.far.shutdown(socket.SHUT_WR)
            self._changed.set()

    def _end(self) -> None:
        self._instance.sockets.pop(self, None)
        self.far.close()
        self._changed.set()
