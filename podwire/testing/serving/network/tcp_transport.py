"""The transport of a TCP connection of served code; see ``transports.py``.

Below it is a bridge: a ``BridgeTransport`` in virtual time, and a ``RemoteTransport`` in real time.
"""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.net.aio.asyncio_network import feed
from podwire.emulator.net.aio.socket_options import DEFAULT_OPTIONS
from podwire.testing.instances.instance import CURRENT, State
from podwire.testing.serving.network.errors import crossed
from podwire.testing.serving.network.options import socket_options
from podwire.testing.serving.network.socket_view import SocketView
from podwire.testing.serving.network.transports import Boundary

if TYPE_CHECKING:
    import contextvars
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.network.transports import Bytes

# With this much unread data, the receive window starts to close.
MAX_UNREAD_BYTES: Final = 64 * 1024


def stop_waiting_for_peers(instance: Instance) -> None:
    """Keep a cut from blocking the shutdown hooks of a program whose ``serve`` block ends."""
    instance.waits_for_peers = False
    for each in list(instance.sockets):
        if isinstance(each, PodTransport):
            each.close_in_background()


class PodTransport(Boundary, asyncio.Transport):
    """A TCP connection of served code."""

    # Lets loop.start_tls() run TLS over it.
    _start_tls_compatible = True

    def __init__(
        self,
        instance: Instance,
        context: contextvars.Context | None = None,
        on_accept: Callable[[PodTransport], None] | None = None,
    ) -> None:
        """``on_accept`` is given for the connections of a server."""
        super().__init__(instance, context)
        self.on_accept = on_accept
        self._unread_bytes = 0
        self._is_reading = True
        # Whether unread data has reached its limit, so that the bridge is paused.
        self._is_full = False
        self.options = DEFAULT_OPTIONS
        self._has_written_eof = False
        self._has_read_eof = False
        self._has_just_read = False
        # Whether writing is paused, and whether the program's protocol has been notified of that.
        self._is_writing_paused = False
        self._has_paused_protocol = False
        # Called by ``release``, if another buffer lies between it and this transport: it
        # writes what the program has sent, and returns whether that buffer has unread input.
        self.drain: Callable[[], bool] | None = None

    # -- from the network --------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if not self._instance.waits_for_peers:
            self.close_in_background()
        local, peer = self._info["sockname"], self._info["peername"]
        self._info["socket"] = SocketView(
            socket.SOCK_STREAM, local, peer, self._is_idle, self._apply_options
        )
        if self.on_accept is not None:
            self._instance.loop.call_soon(self.on_accept, self, context=self._context)

    def data_received(self, data: bytes) -> None:
        if self._is_closing:
            return
        self._inbox.append(data)
        self._unread_bytes += len(data)
        limit = self.options.receive_buffer or MAX_UNREAD_BYTES
        if self._unread_bytes >= limit and not self._is_full:
            self._is_full = True
            self._inner.pause_reading()
        self._wake()

    def eof_received(self) -> bool:
        self.data_received(b"")
        return True

    def pause_writing(self) -> None:
        # Called during write(): drain() must see it before the loop runs again.
        self._is_writing_paused = True
        if self._protocol is not None and not self._has_paused_protocol:
            self._has_paused_protocol = True
            self._context.copy().run(self._protocol.pause_writing)

    def resume_writing(self) -> None:
        self._is_writing_paused = False
        self._wake()

    def _deliver(self) -> None:
        super()._deliver()
        if self._protocol is None and self._is_closing:
            self._info["socket"].is_closed = True

    def _deliver_inbox(self) -> None:
        if self._has_paused_protocol and not self._is_writing_paused:
            self._has_paused_protocol = False
            self._protocol.resume_writing()
        self._has_just_read = False
        while self._inbox and (self._is_reading or (self._is_lost and not self._defers_errors())):
            data = self._inbox.popleft()
            self._unread_bytes -= len(data)
            if data:
                self._has_just_read = True
                feed(self._protocol, data, self.is_closing)
            else:
                self._has_read_eof = True
                if not self._protocol.eof_received():
                    self.close()
        if self._is_full and not self._inbox:
            self._is_full = False
            self._call("resume_reading")

    def _defers_errors(self) -> bool:
        """Whether only a read or a write reveals an error; a plain socket sees to that itself."""
        is_open = not self._is_closing and self._instance.state is not State.DEAD
        return self.drain is None and is_open and self._error is not None

    def _notices_loss(self) -> bool:
        if not self._defers_errors():
            return not self._inbox
        if self._has_just_read:
            self._wake()  # a task can use the data before the next read fails
            return False
        return self._is_writing_paused or (self._is_reading and not self._has_read_eof)

    # -- from served code --------------------------------------------------------------------------

    def _is_foreign(self) -> bool:
        """Whether a client's connection is being used outside the pod that opened it."""
        return self.on_accept is None and CURRENT.get() is not self._instance

    def _is_idle(self) -> bool:
        return not (self._inbox or self._is_lost or self.is_closing())

    def _apply_options(self) -> None:
        old, new = self.options, socket_options(self._info["socket"].options)
        self.options = new
        if new != old:
            self._call("set_options", new)

    def is_closing(self) -> bool:
        """Also true outside the pod, so that a shared pool opens a new connection there."""
        return self._is_closing or self._is_foreign()

    def close(self) -> None:
        """Close the socket once the write buffer is empty, which can take as long as a cut."""
        self._instance.record_handled_assertion()
        self._close(has_unread=self._unread_bytes > 0 and not self._is_reading)

    def _close(self, *, has_unread: bool) -> None:
        if self._defers_errors() and not self._is_writing_paused:
            self._error = None  # the program has never met it
        if has_unread and not self._is_closing:
            self._call("set_options", self.options._replace(linger=True, linger_s=0))
        super().close()

    def close_in_background(self) -> None:
        """See ``BridgeTransport``."""
        self._call("close_in_background")

    def abort(self) -> None:
        """Close the descriptor, as asyncio does: the kernel still sends what it has been given."""
        if self._instance.is_unwinding and self._instance.has_crashed and self._is_closing:
            self.report_loss()
        elif self._protocol is None:
            self._force_close(None)
        else:
            self.release()

    def finish(self) -> None:
        """Close the connection regardless of SO_LINGER."""
        if self.options.linger:
            self._call("set_options", self.options._replace(linger=False))
        super().close()

    def release(self) -> None:
        """End the connection as Linux does: with FIN, or with RST if input is unread."""
        if self.drain is None:
            self._has_paused_protocol = False  # it gets no ``resume_writing``
            self._call("discard_write_buffer")
        if not self._is_closing:
            is_unaccepted = self.on_accept is not None and self._protocol is None
            has_unread = self.drain is not None and self._instance.context().run(self.drain)
            if is_unaccepted or self._instance.resets_connections:
                self._force_close(None)
            else:
                self._close(has_unread=has_unread or self._unread_bytes > 0)
        is_lingering = self.drain is not None and self.options.waits_on_close
        if not is_lingering or self._instance.state is State.DEAD:
            self.close_in_background()

    def stop(self, unread: Bytes, *, has_eof: bool) -> None:
        """Disconnect the protocol, and keep the input that it has not used for the next one."""
        self._protocol, self._has_paused_protocol, self._is_reading = None, False, True
        self._is_closing, self.drain = False, None
        self._has_read_eof = False
        self._inbox.extendleft([b""] * has_eof + [bytes(unread)] * bool(unread))
        self._unread_bytes += len(unread)

    def is_reading(self) -> bool:
        return self._is_reading and not self._is_closing

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        reads_again = self.drain is None and not self._is_reading
        if reads_again and self._has_read_eof and not self._inbox:
            self.eof_received()  # asyncio finds the end of file once more
        self._is_reading = True
        if self._inbox or (self._is_lost and self._defers_errors()):
            self._wake()

    def write(self, data: Bytes) -> None:
        if self._has_written_eof:
            raise RuntimeError("Cannot call write() after write_eof()")
        if self._is_closing:
            if self.drain is None and self.get_write_buffer_size():
                self._call("write", data)  # asyncio appends to the buffer that ``close`` waits for
            return
        if self._is_foreign():
            # The TLS layer has begun to shut down, and this is its closing alert.
            state = getattr(getattr(self._protocol, "_state", None), "name", "")
            if state in ("FLUSHING", "SHUTDOWN"):
                self.abort()
                return
            error = crossed(self._instance, CURRENT.get())
            self._force_close(linux.error(linux.ECONNRESET, str(error)))
            raise error
        if not (data and self._inner.is_closing()):
            self._call("write", data)
        elif self.drain is None:
            self._stop_reading()  # the write has failed; ``connection_lost`` follows
        else:
            self.pause_writing()  # a thread must not send more until it gets the error

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if self._is_closing or self._has_written_eof:
            return
        self._has_written_eof = True
        if self._is_lost and self._defers_errors():
            raise linux.error(linux.ENOTCONN)
        self._call("write_eof")

    def get_write_buffer_limits(self) -> tuple[int, int]:
        limits: tuple[int, int] = self._inner.get_write_buffer_limits()
        return limits

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._call("set_write_buffer_limits", high, low)
