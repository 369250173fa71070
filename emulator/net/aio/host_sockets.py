"""Serves TCP on the host with less work per connection than asyncio's server.

asyncio spends a task, four callbacks and five extra system calls on accepting a connection, and a
callback on each event.  Here one callback handles the events of all sockets, through one epoll
object.  The transports have what a relay needs: no TLS, and no buffered protocols.
"""

from __future__ import annotations

import asyncio
import errno
import mmap
import select
import selectors
import socket
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable

# These are asyncio's values.
BACKLOG: Final = 100
READ_BYTES: Final = 256 * 1024
HIGH_WATER: Final = 64 * 1024
LOW_WATER: Final = HIGH_WATER // 4
ACCEPT_RETRY_S: Final = 1.0
_DONT_WAIT: Final = int(socket.MSG_DONTWAIT)
_OUT_OF_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)


class _SelectorAsEpoll:
    """epoll's interface for hosts that lack it; the events have the same numbers as poll's.

    On Linux, ``selectors`` would add about 7% to the work of accepting and closing a connection.
    """

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()
        self.fileno = self._selector.fileno
        self.unregister = self._selector.unregister
        self.close = self._selector.close
        self._to_selector = {
            select.POLLIN: selectors.EVENT_READ,
            select.POLLOUT: selectors.EVENT_WRITE,
            select.POLLIN | select.POLLOUT: selectors.EVENT_READ | selectors.EVENT_WRITE,
        }
        self._from_selector = {theirs: ours for ours, theirs in self._to_selector.items()}

    def register(self, fd: int, events: int) -> None:
        self._selector.register(fd, self._to_selector[events])

    def modify(self, fd: int, events: int) -> None:
        self._selector.modify(fd, self._to_selector[events])

    def poll(self, timeout: float, _: int) -> list[tuple[int, int]]:
        ready = self._selector.select(timeout)
        return [(key.fd, self._from_selector[events]) for key, events in ready if events]


class HostSockets:
    """The listeners and connections of one event loop; it holds a descriptor while it has any."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._epoll: select.epoll | _SelectorAsEpoll | None = None
        self._handlers: dict[int, Callable[[int], None]] = {}
        self._buffer: memoryview | None = None

    def serve(self, listener: socket.socket, factory: Callable[[], asyncio.Protocol]) -> HostServer:
        """Listen on a bound socket, which now belongs to the server; raises OSError."""
        try:
            listener.setblocking(False)
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # connections inherit it
            listener.listen(BACKLOG)
            return HostServer(self, listener, factory)
        except OSError:
            listener.close()
            raise

    def watch(self, fd: int, events: int, handler: Callable[[int], None]) -> None:
        """Call ``handler`` with the epoll events of a descriptor."""
        if self._epoll is None:
            self._epoll = select.epoll() if hasattr(select, "epoll") else _SelectorAsEpoll()
            self.loop.add_reader(self._epoll.fileno(), self._dispatch, self._epoll)
        if fd in self._handlers:
            self._epoll.modify(fd, events)
        else:
            self._epoll.register(fd, events)
            self._handlers[fd] = handler

    def ignore(self, fd: int) -> None:
        """Stop watching a descriptor, if it is watched."""
        if self._epoll is None or self._handlers.pop(fd, None) is None:
            return
        self._epoll.unregister(fd)
        if not self._handlers:
            self.loop.remove_reader(self._epoll.fileno())
            self._epoll.close()
            self._epoll = self._buffer = None

    def receive(self, sock: socket.socket) -> bytes:
        """Read without blocking, and without allocating the largest size for each read."""
        if self._buffer is None:
            self._buffer = memoryview(mmap.mmap(-1, READ_BYTES, mmap.MAP_PRIVATE))
        return self._buffer[: sock.recv_into(self._buffer, 0, _DONT_WAIT)].tobytes()

    def _dispatch(self, epoll: select.epoll | _SelectorAsEpoll) -> None:
        # A reused descriptor may get its predecessor's event; then it finds nothing to do.
        for fd, events in epoll.poll(0, len(self._handlers)):
            handler = self._handlers.get(fd)
            if handler is not None:
                handler(events)


class HostServer:
    """A listening socket."""

    def __init__(
        self, sockets: HostSockets, listener: socket.socket, factory: Callable[[], asyncio.Protocol]
    ) -> None:
        self._sockets = sockets
        self._listener = listener
        self._factory = factory
        sockets.watch(listener.fileno(), select.POLLIN, self._accept)

    def _resume(self) -> None:
        if self._listener.fileno() < 0:
            return
        try:
            self._sockets.watch(self._listener.fileno(), select.POLLIN, self._accept)
        except OSError:  # there is no descriptor for epoll either
            self._sockets.loop.call_later(ACCEPT_RETRY_S, self._resume)

    def _accept(self, _: int) -> None:
        for _ in range(BACKLOG):
            try:
                sock, peer = self._listener.accept()
            except BlockingIOError, ConnectionAbortedError:
                return
            except OSError as error:
                if error.errno not in _OUT_OF_RESOURCES:
                    raise
                loop, message = self._sockets.loop, "socket.accept() out of system resource"
                loop.call_exception_handler({"message": message, "exception": error})
                self._sockets.ignore(self._listener.fileno())
                loop.call_later(ACCEPT_RETRY_S, self._resume)
                return
            HostTransport(self._sockets, sock, peer, self._factory()).start()

    def close(self) -> None:
        """Stop listening; accepted connections stay open."""
        self._sockets.ignore(self._listener.fileno())
        self._listener.close()


class HostTransport(asyncio.Transport):
    """An accepted connection.  Its socket blocks on Linux, so every call passes MSG_DONTWAIT."""

    __slots__ = (
        "_closing",
        "_eof_read",
        "_eof_written",
        "_events",
        "_fd",
        "_lost",
        "_paused",
        "_protocol",
        "_reading",
        "_sock",
        "_sockets",
        "_unsent",
    )

    def __init__(
        self, sockets: HostSockets, sock: socket.socket, peer: Any, protocol: asyncio.Protocol
    ) -> None:
        super().__init__({"socket": sock, "peername": peer})
        self._sockets = sockets
        self._sock = sock
        self._fd = sock.fileno()
        self._protocol = protocol
        self._unsent = bytearray()
        self._events = 0
        self._reading = True
        self._paused = self._eof_read = self._eof_written = self._closing = self._lost = False

    def start(self) -> None:
        """Call ``connection_made``, and start reading."""
        try:
            self._protocol.connection_made(self)
            self._watch()
        except Exception as error:  # the boundary: a failure ends only this connection
            self._fail(error)

    def _watch(self) -> None:
        events = select.POLLOUT if self._unsent else 0
        if self._reading and not self._eof_read and not self._closing:
            events |= select.POLLIN
        if events != self._events:
            self._events = events
            if events:
                self._sockets.watch(self._fd, events, self._handle)
            else:
                self._sockets.ignore(self._fd)

    def _handle(self, events: int) -> None:
        try:
            if events != select.POLLOUT and self._events & select.POLLIN:
                if data := self._sockets.receive(self._sock):
                    self._protocol.data_received(data)
                else:
                    self._eof_read = True
                    if not self._protocol.eof_received():
                        self.close()
                    self._watch()
            if self._unsent and events != select.POLLIN:
                self._send_rest()
        except BlockingIOError:
            pass
        except Exception as error:  # the boundary: a failure ends only this connection
            self._fail(error)

    def is_reading(self) -> bool:
        return self._reading and not self._closing

    def pause_reading(self) -> None:
        self._reading = False
        self._watch()

    def resume_reading(self) -> None:
        self._reading = True
        self._watch()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._eof_written:
            raise RuntimeError("Cannot call write() after write_eof()")
        if self._closing:
            return
        sent = 0
        if not self._unsent:
            try:
                sent = self._sock.send(data, _DONT_WAIT)
            except BlockingIOError:
                pass
            except OSError as error:
                self._fail(error)
                return
        if sent < len(data):
            self._unsent += memoryview(data)[sent:]
            self._watch()
            if not self._paused and len(self._unsent) > HIGH_WATER:
                self._paused = True
                self._protocol.pause_writing()

    def _send_rest(self) -> None:
        del self._unsent[: self._sock.send(self._unsent, _DONT_WAIT)]
        if self._paused and len(self._unsent) <= LOW_WATER:
            self._paused = False
            self._protocol.resume_writing()
        if self._unsent:
            return
        self._watch()
        if self._closing:
            self._end(None)
        elif self._eof_written:
            self._sock.shutdown(socket.SHUT_WR)

    def get_write_buffer_size(self) -> int:
        return len(self._unsent)

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if not self._closing and not self._eof_written:
            self._eof_written = True
            if not self._unsent:
                self._sock.shutdown(socket.SHUT_WR)

    def is_closing(self) -> bool:
        return self._closing

    def close(self) -> None:
        """Close the socket when everything is sent."""
        self._closing = True
        if self._unsent:
            self._watch()
        else:
            self._end(None)

    def abort(self) -> None:
        self._end(None)

    def _fail(self, error: Exception) -> None:
        if not isinstance(error, OSError):
            message = "Fatal error: a protocol's callback failed."
            self._sockets.loop.call_exception_handler({"message": message, "exception": error})
        self._end(error)

    def _end(self, error: Exception | None) -> None:
        if not self._lost:
            self._lost = self._closing = True
            self._unsent.clear()
            self._watch()
            self._sockets.loop.call_soon(self._finish, error)

    def _finish(self, error: Exception | None) -> None:
        try:
            self._protocol.connection_lost(error)
        finally:
            self._sock.close()
            del self._protocol
