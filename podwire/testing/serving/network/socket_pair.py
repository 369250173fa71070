"""Gives a plain socket of served code a real descriptor that is not on the host's network.

The descriptor becomes one end of a Unix socket pair, so that TLS, ``select`` and timeouts work as
usual.  The event loop copies data between the other end and a connection in the pod.  A pair
delivers data synchronously, which keeps virtual time repeatable.
"""

from __future__ import annotations

import _socket
import asyncio
import contextlib
import os
import select
import socket
import threading
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.instance import outside_pods
from podwire.testing.serving.network.options import (
    RCVBUF,
    SNDBUF,
    TIMEOUTS,
    TIMEVAL,
    Option,
)
from podwire.testing.serving.network.readiness import Watch, poll
from podwire.testing.simulation.simulation import ThreadedLoop

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.network.tcp_transport import PodTransport

CHUNK_BYTES: Final = 64 * 1024
NOSIGNAL: Final[int] = getattr(socket, "MSG_NOSIGNAL", 0)  # Python ignores SIGPIPE by default


def inode(descriptor: int) -> int:
    """Identify the kernel's socket, which TLS may move to another object; 0 if it is closed."""
    try:
        return os.fstat(descriptor).st_ino
    except OSError:
        return 0


def _readable_bytes(descriptor: int) -> int:
    import fcntl
    import termios

    try:
        return memoryview(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4))).cast("i")[0]
    except OSError, ValueError:  # another thread is closing the descriptor
        return 0


class SocketPair(asyncio.Protocol):
    """Takes over the descriptor of ``sock``, and holds the far end of the pair."""

    def __init__(self, instance: Instance, sock: socket.socket, on_end: Callable[[], None]) -> None:
        near, self._far = _socket.socketpair()
        with contextlib.closing(near):
            near.setblocking(sock.gettimeout() is None)
            for option in TIMEOUTS:
                near.setsockopt(*option, _socket.socket.getsockopt(sock, *option, TIMEVAL.size))
            os.dup2(near.fileno(), sock.fileno(), sock.get_inheritable())
        self._far.setblocking(False)
        self._descriptor = sock.fileno()
        self.inode = inode(self._descriptor)
        self.transport: PodTransport | None = None
        # The pending error, until the program has seen it, as with SO_ERROR.
        self.error: Exception | None = None
        # Whether the peer has sent FIN.
        self.has_eof = False
        # Set when a blocked call of the program may be able to continue.
        self.changed = threading.Event()
        self._instance = instance
        self._context = instance.context()
        self._on_end = on_end
        self._watches: dict[int, Watch] = {}
        # Input from the peer that does not fit into the pair yet.
        self._unread = bytearray()
        # What ``block_writing`` has written, and ``start`` discards.
        self._filler_bytes = 0
        # The size of the write that ``note_write`` keeps apart; 0 for none.
        self._first_write_bytes = 0
        self._lost = threading.Event()
        # Whether the program's end of file has gone to the peer, and the peer's to the program.
        self._has_sent_eof = False
        self._has_passed_eof = False
        self._has_discarded_input = False
        self._is_paused = False
        # Whether the program has closed its end; ``is_open`` describes the far end.
        self._is_closed = False

    # -- in any thread -----------------------------------------------------------------------------

    @property
    def is_open(self) -> bool:
        """Whether the far end is open."""
        return self._far.fileno() >= 0

    @property
    def is_full(self) -> bool:
        """Whether more input has arrived than the pair can hold."""
        return bool(self._unread)

    def soon(self, callback: Callable[..., object], *args: Any) -> None:
        """Schedule work of the pod's kernel, which also runs while the program is frozen."""
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._instance.loop.call_soon_threadsafe(callback, *args, context=outside_pods())

    def wake(self) -> None:
        """Have the event loop copy what the program has sent, or what it now has room for."""
        self.soon(self._copy)

    def check_closed(self) -> bool:
        """Return whether the program has closed its last descriptor, and if so, end the pair."""
        is_closed = outside_pods().run(self._is_hung_up)
        if is_closed and self.is_open and not self._is_closed:
            self._is_closed = True
            self.wake()
        return is_closed

    def size_buffers(self, sock: socket.socket, values: dict[Option, Any]) -> None:
        """Apply SO_SNDBUF and SO_RCVBUF to the pair, whose buffers add to the connection's."""
        # In a pair, only the sender's buffer limits a direction.
        for sender, option in ((sock, SNDBUF), (self._far, RCVBUF)):
            if option in values:
                with contextlib.suppress(OSError):  # it has been closed
                    _socket.socket.setsockopt(sender, *SNDBUF, values[option])

    def wait_until_lost(self, timeout_s: float) -> None:
        """If the program has closed the socket, wait until the pod's kernel has closed it too."""
        if outside_pods().run(self._is_hung_up):
            self._lost.wait(timeout_s)

    def note_write(self) -> None:
        """Keep the first of several writes apart: Nagle's algorithm delays only the later ones."""
        transport = self.transport
        if transport and transport.options.nagle:
            self._first_write_bytes = self._first_write_bytes or _readable_bytes(self._far.fileno())

    def block_writing(self) -> None:
        """Fill the socket's buffer, so that it is not writable until ``start``."""
        size = self._far.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF)
        was_blocking = os.get_blocking(self._descriptor)
        os.set_blocking(self._descriptor, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                self._filler_bytes += os.write(self._descriptor, bytes(size))
        os.set_blocking(self._descriptor, was_blocking)

    # -- on the event loop -------------------------------------------------------------------------

    def start(self, transport: PodTransport, options: dict[tuple[int, int], Any]) -> None:
        """Apply the socket's options to a connection, and begin to copy data."""
        transport.get_extra_info("socket").apply_options(options)
        if not self.is_open:
            transport.release()
            return
        while self._filler_bytes:
            self._filler_bytes -= len(self._far.recv(self._filler_bytes))
        self.transport, transport.drain = transport, self._drain
        self.apply_options(options)  # a thread may have set one in the meantime
        transport.start(self)
        self.changed.set()
        outside_pods().run(self._copy)

    def apply_options(self, values: dict[Option, Any]) -> None:
        """Pass options on to the connection."""
        if (transport := self.transport) is not None:
            transport.get_extra_info("socket").apply_options(values)
            if transport.options.send_buffer:
                transport.set_write_buffer_limits(0)

    def detach(self) -> PodTransport | None:
        """Return the connection with the input that the program has not read."""
        transport = self.transport
        if transport is not None:
            self._copy_to_pod(to_end=True)
            unread = os.read(self._descriptor, size) if (size := self.queued_bytes()) else b""
            transport.set_write_buffer_limits()
            transport.stop(unread + self._unread, has_eof=self.has_eof)
            self.transport = None
        return transport

    def watch(self, event: int, descriptor: int, callback: Callable[[], object] | None) -> bool:
        """Set or remove the callback for an event of ``poll``; return whether there was one."""

        def is_ready() -> bool:
            is_current = self._watches.get(event) is new and inode(descriptor) == self.inode
            return is_current and bool(poll(descriptor, event))

        old = self._watches.pop(event, None)
        if callback is not None:
            new = self._watches[event] = Watch(is_ready, callback)
            self.wake()
        return old is not None

    def kill(self) -> None:
        """End the pair because its program has died."""
        self._watches.clear()
        self.end()

    def end(self, error: Exception | None = None) -> None:
        """Close the connection as Linux does when its program closes it or dies."""
        if self.is_open:
            self.error = self.error or error
            if self.transport is not None:
                self.transport.release()
                if self.error is not None and not self.has_eof:
                    outside_pods().run(self._arrange_reset)
            self._select(is_reading=False, is_writing=False)
            self._far.close()
            self.changed.set()
            self._on_end()
        self._notify()

    def _arrange_reset(self) -> None:
        """Make a read that bypasses the hooks fail too, instead of returning end of file.

        A Unix socket is reset if its peer is closed with unread input.
        """
        with contextlib.suppress(OSError):  # the program has closed it, or has filled the buffer
            copy = _socket.dup(self._descriptor)
            try:
                if inode(copy) == self.inode and poll(copy, select.POLLOUT) & select.POLLOUT:
                    os.write(copy, b"\0")
            finally:
                _socket.close(copy)

    def data_received(self, data: bytes) -> None:
        self._unread += data
        outside_pods().run(self._copy)

    def eof_received(self) -> bool:
        self.has_eof = True
        self.data_received(b"")
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.error = exc
        self._lost.set()
        if self._unread and self.is_open:
            with contextlib.suppress(OSError):  # the program has closed its end
                self._far.shutdown(socket.SHUT_RD)  # writes fail before all input has been read
            self._is_paused = False
            self.changed.set()
        self.data_received(b"")

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self.wake()

    def _copy(self) -> None:
        if not self.is_open:
            self._notify()
            return
        self._copy_to_pod()
        self._copy_to_program()
        is_connected = self.transport is not None
        is_finished = self._lost.is_set() or (self.has_eof and self._has_sent_eof)
        if is_finished and not self._unread and not self._is_closed and self.transport is not None:
            self.transport.finish()
            self.end()
        elif self._is_closed or ((self._unread or not is_connected) and self._is_hung_up()):
            self.end()
        else:
            is_reading = is_connected and not (self._is_paused or self._has_sent_eof)
            self._select(is_reading=is_reading, is_writing=bool(self._unread))

    def _copy_to_pod(self, *, to_end: bool = False) -> None:
        # The end is fixed now, because a killed thread in ``sendall`` keeps refilling the pair.
        # One read beyond it shows whether the program has discarded input.
        remaining = _readable_bytes(self._far.fileno()) if to_end else 0
        while self.transport is not None and self.is_open:
            is_done = remaining < 0 if to_end else self._is_paused
            if is_done:
                return
            size, self._first_write_bytes = self._first_write_bytes or CHUNK_BYTES, 0
            try:
                data = self._far.recv(size)
            except ConnectionResetError:  # the program has closed its end without reading it all
                self._has_discarded_input = self._is_closed = True
                return
            except BlockingIOError:
                return
            if not data:
                if not (self._has_sent_eof or self._is_closed or to_end):
                    self._has_sent_eof = True
                    self.transport.write_eof()
                return
            remaining -= len(data)
            self._context.copy().run(self.transport.write, data)
            self.changed.set()

    def _copy_to_program(self) -> None:
        with contextlib.suppress(BlockingIOError, ConnectionError):
            while self._unread:
                del self._unread[: self._far.send(self._unread, NOSIGNAL)]
                self.changed.set()
            if self.has_eof and not self._has_passed_eof:
                self._has_passed_eof = True
                self._far.shutdown(socket.SHUT_WR)
                self.changed.set()
        if self.transport is not None:
            (self.transport.pause_reading if self._unread else self.transport.resume_reading)()
        self._notify()

    def _drain(self) -> bool:
        """See ``PodTransport.drain``."""
        self._copy_to_pod(to_end=True)
        return bool(self._unread or self._has_discarded_input or self.queued_bytes())

    def queued_bytes(self) -> int:
        """Return how much the program can read now."""
        return _readable_bytes(self._descriptor) if inode(self._descriptor) == self.inode else 0

    def _is_hung_up(self) -> bool:
        return (far := self._far.fileno()) < 0 or bool(poll(far, select.POLLHUP))

    def _notify(self) -> None:
        for watch in self._watches.values():
            watch.wake()

    def _select(self, *, is_reading: bool, is_writing: bool) -> None:
        """Notice the calls that do not ``wake`` the pair.

        A thread may block in the kernel, use ``os.write``, or call a method of ``socket`` through a
        reference that was taken before the hooks were installed, as trio does.
        """
        loop, far = self._instance.loop, self._far.fileno()
        if isinstance(loop, ThreadedLoop):
            events = (select.POLLIN if is_reading else 0) | (select.POLLOUT if is_writing else 0)
            loop.descriptors.watch(far, events, self._copy)
        elif not isinstance(loop, SimLoop):
            loop.add_reader(far, self._copy) if is_reading else loop.remove_reader(far)
            loop.add_writer(far, self._copy) if is_writing else loop.remove_writer(far)
