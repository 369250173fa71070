"""The boundary between served code and the sockets of its pod.

Each class is the protocol of a pod's socket and the transport of a served protocol.  Events reach
served code as callbacks in its context, so they wait while it is stopped.  Its calls reach the
socket outside that context, so the kernel keeps working.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.aio.asyncio_network import feed
from podwire.emulator.testing.serving.instance import State, outside_pods

if TYPE_CHECKING:
    import contextvars
    from collections.abc import Callable, Iterable

    from podwire.emulator.testing.serving.instance import Instance

    Bytes = bytes | bytearray | memoryview

# How many datagrams wait for stopped code; more are dropped, as by a full receive buffer.
MAX_WAITING_DATAGRAMS: Final = 256


class _Socket(asyncio.BaseTransport):
    """What TCP and UDP sockets have in common."""

    def __init__(
        self,
        instance: Instance,
        protocol: asyncio.BaseProtocol,
        context: contextvars.Context | None = None,
    ) -> None:
        """``protocol`` runs in ``context``, by default the current one as part of ``instance``."""
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._instance = instance
        self._protocol: Any = protocol
        self._inside = instance.context() if context is None else context
        self._outside = self._inside.copy().run(outside_pods)
        self._transport: Any = None
        # The number of events that are scheduled; later ones must not overtake them.
        self._waiting = 0

    def _deliver(self, event: Callable[..., object], *args: object) -> None:
        if self._waiting or self._instance.state is not State.RUNNING:
            self._waiting += 1
            self._loop.call_soon(self._deliver_late, event, args, context=self._inside.copy())
        else:
            self._inside.copy().run(event, *args)

    def _deliver_late(self, event: Callable[..., object], args: tuple[object, ...]) -> None:
        self._waiting -= 1
        if self._instance.state is not State.DEAD or event == self._lost:
            try:
                event(*args)
            except Exception:
                self.abort()
                raise

    def _call(self, method: Callable[..., object], *args: object) -> None:
        self._outside.copy().run(method, *args)

    def _send(self, method: Callable[..., object], *args: object) -> None:
        if self._instance.state is not State.DEAD:
            self._call(method, *args)

    def _lost(self, error: Exception | None) -> None:
        self._protocol.connection_lost(error)

    # Events of the socket

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        if self._instance.state is State.DEAD:
            self.abort()
            return
        self._instance.sockets[self] = self.abort
        self._deliver(self._protocol.connection_made, self)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._instance.sockets.pop(self, None) is not None:
            self._deliver(self._lost, exc)

    def pause_writing(self) -> None:
        self._deliver(lambda: self._protocol.pause_writing())

    def resume_writing(self) -> None:
        self._deliver(lambda: self._protocol.resume_writing())

    # Calls of served code

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._transport.get_extra_info(name, default)

    def is_closing(self) -> bool:
        return bool(self._transport.is_closing())

    def close(self) -> None:
        self._call(self._transport.close)

    def abort(self) -> None:
        self._call(self._transport.abort)

    def get_write_buffer_size(self) -> int:
        return int(self._transport.get_write_buffer_size())

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol  # type: ignore[no-any-return]


class Connection(_Socket, asyncio.Transport, asyncio.Protocol):
    """A TCP connection of served code."""

    # Lets loop.start_tls() run TLS over it.
    _start_tls_compatible = True
    _is_paused = False

    def data_received(self, data: bytes) -> None:
        if self._waiting or self._instance.state is not State.RUNNING:
            # A stopped program does not read, so its receive window closes.
            self._call(self._transport.pause_reading)
            self._deliver(self._read_late, data)
        else:
            self._deliver(self._read, data)

    def _read(self, data: bytes) -> None:
        feed(self._protocol, data, self.is_closing)

    def _read_late(self, data: bytes) -> None:
        self._read(data)
        if not self._is_paused:
            self._call(self._transport.resume_reading)

    def eof_received(self) -> bool:
        self._deliver(self._read_eof)
        return True

    def _read_eof(self) -> None:
        if not self._protocol.eof_received():
            self.close()

    def is_reading(self) -> bool:
        return not self._is_paused and not self.is_closing()

    def pause_reading(self) -> None:
        self._is_paused = True
        self._call(self._transport.pause_reading)

    def resume_reading(self) -> None:
        self._is_paused = False
        self._call(self._transport.resume_reading)

    def write(self, data: Bytes) -> None:
        self._send(self._transport.write, data)

    def writelines(self, list_of_data: Iterable[Bytes]) -> None:
        self.write(b"".join(list_of_data))

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self._send(self._transport.write_eof)

    def get_write_buffer_limits(self) -> tuple[int, int]:
        low, high = self._transport.get_write_buffer_limits()
        return low, high

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._call(self._transport.set_write_buffer_limits, high, low)

    def _force_close(self, error: Exception | None) -> None:
        # asyncio's TLS calls this when a handshake fails.
        self._call(self._transport._force_close, error)


class Datagrams(_Socket, asyncio.DatagramTransport, asyncio.DatagramProtocol):
    """A UDP socket of served code."""

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self._waiting < MAX_WAITING_DATAGRAMS:
            self._deliver(self._protocol.datagram_received, data, addr)

    def error_received(self, exc: Exception) -> None:
        if self._waiting < MAX_WAITING_DATAGRAMS:
            self._deliver(self._protocol.error_received, exc)

    def sendto(self, data: Bytes, addr: Any = None) -> None:
        self._send(self._transport.sendto, data, addr)
