"""asyncio transports over the emulated TCP and UDP sockets.

The connection's send queue models a kernel's socket buffer: it has the size of tcp_wmem, and the
excess counts as the transport's write buffer.  If a protocol pauses reading, the receive window
closes.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import itertools
import operator
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.usage import current_usage
from podwire.emulator.base.warning_filters import IN_CLUSTER
from podwire.emulator.net.addr import (
    IP_MAX,
    MAX_PORT,
    format_ip,
    mapped,
    needs_scope,
    parse_address,
)
from podwire.emulator.net.aio import keepalive
from podwire.emulator.net.aio.asyncio_network import HIGH_WATER, feed, write_buffer_limits
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.stack.sock.tcp_state import CLOSED, ESTABLISHED

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.stack.sock.table import SocketTable
    from podwire.emulator.net.stack.sock.tcp import TcpConnection
    from podwire.emulator.net.stack.sock.udp import UdpSocket

    Bytes = bytes | bytearray | memoryview

MAX_DATAGRAMS_PER_TURN: Final = 64  # one socket may not keep the loop busy
# For ``get_extra_info``: a connection's own initial sequence number, and its peer's.
INITIAL_SEQUENCE: Final = "initial_sequence"
_format_ip: Final = functools.lru_cache(maxsize=64)(format_ip)
_parse_address: Final = functools.lru_cache(maxsize=64)(parse_address)
_NO_PROTOCOL: Final = asyncio.Protocol()
_USAGE: Final = operator.attrgetter("usage")


def address_of(endpoint: Endpoint, version: int = 4, scope_id: int = 0) -> tuple[Any, ...]:
    """Return ``(host, port)``, or for an IPv6 socket ``(host, port, flowinfo, scope_id)``."""
    ip, port = endpoint
    if version == 4 and ip <= IP_MAX:
        return _format_ip(ip), port
    return _format_ip(mapped(ip)), port, 0, scope_id if needs_scope(ip) else 0


def ip_of(host: str) -> int:
    """The address of a literal of either family without its zone, 0 for ""; raises UsageError."""
    return _parse_address(host.partition("%")[0] if ":" in host else host) if host else 0


def scoped_ip_of(host: str, sockets: SocketTable) -> tuple[int, str]:
    """The address and the device of a literal such as ``fe80::1%eth0``.

    Raises UsageError for other text, and OSError ENODEV for an unknown device.
    """
    zone = host.partition("%")[2]
    ip, device = ip_of(host), sockets.device_of_zone(zone) if zone else ""
    if zone and not device:
        raise linux.error(linux.ENODEV)
    return ip, device


def scoped_endpoint_of(address: tuple[Any, ...], sockets: SocketTable) -> tuple[Endpoint, str]:
    """The endpoint and the device of a socket address; raises OSError EINVAL or ENODEV."""
    endpoint, host = endpoint_of(address), address[0]
    if endpoint.ip <= IP_MAX:
        return endpoint, ""
    if len(address) > 3 and address[3] and "%" not in host:
        host = f"{host}%{address[3]}"
    return endpoint, scoped_ip_of(host, sockets)[1]


def endpoint_of(address: tuple[Any, ...]) -> Endpoint:
    """The endpoint of a literal ``(host, port, …)``; OSError EINVAL if it is none."""
    if not 0 <= address[1] <= MAX_PORT:
        raise linux.error(linux.EINVAL, f"port must be 0-{MAX_PORT}")
    try:
        return Endpoint(ip_of(address[0]), address[1])
    except UsageError as error:
        raise linux.error(linux.EINVAL, str(error)) from None


class Pumps:
    """The transports of a network that have events for their protocols.

    One callback of the loop serves them all, and reads the CPU clock once for each program.
    """

    __slots__ = ("_context", "_due", "loop", "sockets")

    def __init__(self, loop: asyncio.AbstractEventLoop, sockets: SocketTable) -> None:
        self.loop = loop
        self.sockets = sockets
        self._due: list[StackTransport] = []
        # The callback does not belong to the program that causes it, which may be stopped.
        self._context = contextvars.copy_context()

    def add(self, transport: StackTransport) -> None:
        """Have ``pump`` called soon."""
        if not self._due:
            self.loop.call_soon(self._run, context=self._context.copy())
        self._due.append(transport)

    def _run(self) -> None:
        due, self._due = self._due, []
        for usage, transports in itertools.groupby(due, _USAGE):
            if usage is None:
                _pump_each(transports)
            elif usage.is_frozen:
                for transport in transports:
                    usage.hold(functools.partial(self.add, transport))
            else:
                usage.call(_pump_each, transports)


class DelayedPumps(Pumps):
    """In virtual time, the seed decides which connection a program serves first."""

    __slots__ = ()

    def add(self, transport: StackTransport) -> None:
        loop: Any = self.loop
        if delay_s := loop.jitter.socket_s():
            loop.call_later(delay_s, super().add, transport, context=self._context.copy())
        else:
            super().add(transport)


def _pump_each(transports: Iterable[StackTransport]) -> None:
    for transport in transports:
        transport.pump()


class StackTransport(asyncio.Transport):
    """A TCP connection as asyncio's Transport."""

    # Lets loop.start_tls() run TLS over it.
    _start_tls_compatible = True
    # Whether EOF is delivered one iteration of the loop after the last data, as by asyncio's own
    # transports, so that a task can still reply to that data.
    _defers_eof = False

    def __init__(
        self,
        pumps: Pumps,
        connection: TcpConnection,
        protocol: asyncio.BaseProtocol,
        server: object | None = None,
    ) -> None:
        super().__init__({"socket": None, "sslcontext": None})
        self._loop = pumps.loop
        self._pumps = pumps
        self._connection = connection
        self._send_buffer = connection.settings.send_buffer
        self._protocol = protocol
        self._server = server
        self._scheduled = True  # nothing comes before connection_made
        self._reading = True
        self._closing = False
        self._lost = False
        self._is_released = False
        self._eof_given = False
        self._eof_written = False
        self._writing_paused = False
        self.usage = current_usage()
        self._high = HIGH_WATER
        self._low = HIGH_WATER // 4
        connection.snd.nodelay = True  # as asyncio sets TCP_NODELAY
        connection.notify = self._wake

    def __repr__(self) -> str:
        return f"<StackTransport {self._connection!r}>"

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name in ("peername", "sockname"):
            connection = self._connection
            end = connection.remote if name == "peername" else connection.local
            scope_id = (
                self._pumps.sockets.device_index(connection.device) if connection.device else 0
            )
            return address_of(end, connection.version, scope_id)
        if name == keepalive.EXTRA_INFO:
            return self.keep_alive
        if name == INITIAL_SEQUENCE:
            return self._connection.initial_sequence()
        return super().get_extra_info(name, default)

    def start(self) -> None:
        """Call ``connection_made``, then deliver what is already there."""
        self._loop.call_soon(self.start_now)

    def start_now(self) -> None:
        """Like ``start``, for a caller that is itself a callback of the loop."""
        self._scheduled = False
        self._protocol.connection_made(self)
        connection = self._connection
        if connection.rcv.queued or connection.state is not ESTABLISHED:
            self._wake()

    # -- reading -------------------------------------------------------------------------------

    def _wake(self) -> None:
        if not self._scheduled and not self._lost:
            self._scheduled = True
            self._pumps.add(self)

    def pump(self) -> None:
        """Notify the protocol of everything that changed since the last iteration of the loop."""
        self._scheduled = False
        if self._lost:
            return
        try:
            self._notify_protocol()
        except Exception as error:  # the boundary: a protocol's bug fails its own connection only
            self._loop.call_exception_handler(
                {
                    "message": "Fatal error: a protocol's callback failed.",
                    "exception": error,
                    "transport": self,
                    "protocol": self._protocol,
                }
            )
            self._force_close(error)

    def _notify_protocol(self) -> None:
        connection, data = self._connection, b""
        if self._reading and not self._closing:
            data = connection.read()
            if data:
                feed(self._protocol, data, lambda: self._lost)
        has_eof = self._reading and not self._closing and connection.eof and not self._eof_given
        if has_eof and data and self._defers_eof and not connection.error:
            self._loop.call_soon(self.pump)
        elif has_eof:
            self._eof_given = True
            keep_open = self._protocol.eof_received()  # type: ignore[attr-defined]
            if not keep_open:
                self.close()
        if connection.state is CLOSED and connection.error and not self._closing:
            # An orderly end is reported by eof above, and by connection_lost once we close too.
            self._finish(linux.error(connection.error))
        elif self._writing_paused and self.get_write_buffer_size() <= self._low:
            self._writing_paused = False
            connection.wants_write_space = False
            self._protocol.resume_writing()

    def is_reading(self) -> bool:
        return self._reading and not self._closing

    def pause_reading(self) -> None:
        """Leave data in the receive buffer: the window closes as it fills."""
        self._reading = False

    def resume_reading(self) -> None:
        if not self._reading and not self._closing:
            self._reading = True
            self._wake()

    # -- writing -------------------------------------------------------------------------------

    def write(self, data: Bytes) -> None:
        if self._eof_written:
            raise RuntimeError("Cannot call write() after write_eof()")
        if not data or self._closing or self._lost:
            return
        self._connection.send(data)
        if self._connection.send_queue > self._send_buffer:
            self._maybe_pause()

    def writelines(self, list_of_data: Iterable[Bytes]) -> None:
        self.write(b"".join(list_of_data))

    def _maybe_pause(self) -> None:
        if not self._writing_paused and self.get_write_buffer_size() > self._high:
            self._writing_paused = True
            self._connection.wants_write_space = True
            self._protocol.pause_writing()

    def get_write_buffer_size(self) -> int:
        """Bytes written beyond what the socket's own send buffer takes."""
        beyond = self._connection.send_queue - self._send_buffer
        if beyond <= 0:
            return 0
        # The send buffer grows to the number of bytes that may be in flight.
        sender = self._connection.snd
        more = min(sender.cc.cwnd, sender.max_window, sender.max_flight) - self._send_buffer
        return max(0, beyond - max(0, more))

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return self._low, self._high

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high, self._low = write_buffer_limits(high, low)
        self._maybe_pause()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if self._closing or self._eof_written:
            return
        self._eof_written = True
        self._connection.shutdown()

    # -- ending --------------------------------------------------------------------------------

    def keep_alive(self, idle_s: float = 0.0, interval_s: float = 0.0, count: int = 0) -> None:
        """See ``TcpConnection.keep_alive``; asyncio sets it on the socket itself."""
        self._connection.keep_alive(idle_s, interval_s, count, now=self._loop.time())

    def probe_mtu(self) -> None:
        """Send smaller segments after repeated timeouts, as with ``tcp_mtu_probing=1``."""
        self._connection.snd.probes_mtu = True

    def is_closing(self) -> bool:
        return self._closing or self._lost

    def close(self) -> None:
        """Send what was written, then FIN; with unread data it becomes a reset, as in Linux."""
        if self._closing or self._lost:
            return
        self._closing = True
        self._connection.close(now=self._loop.time())
        self._loop.call_soon(self._finish, None)

    def abort(self) -> None:
        """Reset the connection immediately."""
        self._force_close(None)

    def release(self) -> None:
        """Close the connection of a program that has exited; its cleanup cannot reset it."""
        self._is_released = True
        self.close()

    def _force_close(self, error: Exception | None) -> None:
        # asyncio's TLS calls this when a handshake fails.
        if self._lost or self._is_released:
            return
        self._closing = True
        self._connection.abort()
        self._loop.call_soon(self._finish, error)

    def _finish(self, error: Exception | None) -> None:
        if self._lost:
            return
        self._lost = True
        self._closing = True
        self._connection.close(now=self._loop.time())
        if self._writing_paused:
            self._writing_paused = False
        server = self._server
        if server is not None:
            self._server = None
            server._detach(self)  # type: ignore[attr-defined]
        # Break the reference cycle, so that freeing a connection needs no garbage collection.
        protocol, self._protocol = self._protocol, _NO_PROTOCOL
        protocol.connection_lost(error)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol


class StackDatagramTransport(asyncio.DatagramTransport):
    """A UDP socket as asyncio's DatagramTransport."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        sockets: SocketTable,
        sock: UdpSocket,
        protocol: asyncio.DatagramProtocol,
    ) -> None:
        self._sockets = sockets
        self._version, device = sock.binding.version, sock.binding.device
        extra: dict[str, Any] = {"sockname": self._name(sock.local, device), "socket": None}
        if sock.remote is not None:
            extra["peername"] = self._name(sock.remote, device)
        super().__init__(extra)
        self._loop = loop
        self._socket = sock
        self._protocol = protocol
        self._is_in_cluster = IN_CLUSTER.get()
        self._scheduled = False
        self._closing = False
        self._usage = current_usage()
        sock.notify = self._wake
        loop.call_soon(self._made)

    def _name(self, endpoint: Endpoint, device: str) -> tuple[Any, ...]:
        scope_id = self._sockets.device_index(device) if device else 0
        return address_of(endpoint, self._version, scope_id)

    def _made(self) -> None:
        self._protocol.connection_made(self)
        self._wake()

    def _wake(self) -> None:
        if not self._scheduled and not self._closing:
            self._scheduled = True
            self._loop.call_soon(self._pump)

    def _pump(self) -> None:
        if self._usage is not None and self._usage.is_frozen:
            self._usage.hold(self._pump)
            return
        self._scheduled = False
        if self._closing:
            return
        # This callback has a copy of the sender's context, but needs the owner's warning filters.
        if IN_CLUSTER.get() is not self._is_in_cluster:
            IN_CLUSTER.set(self._is_in_cluster)
        error = self._socket.take_error()
        if error:
            self._protocol.error_received(linux.error(error))
        for _ in range(MAX_DATAGRAMS_PER_TURN):
            datagram = None if self.is_closing() else self._socket.receive()
            if datagram is None:
                return
            self._protocol.datagram_received(
                datagram.data, self._name(datagram.source, datagram.device)
            )
        self._wake()

    def sendto(self, data: Bytes, addr: Any = None) -> None:
        """Send one datagram; as in asyncio an error goes to ``error_received``."""
        if self._closing:
            return
        target, device = (None, "") if addr is None else scoped_endpoint_of(addr, self._sockets)
        remote = self._socket.remote
        if (
            target
            and remote
            and (mapped(target.ip), target.port) != (mapped(remote.ip), remote.port)
        ):
            raise ValueError(f"Invalid address: must be None or {self.get_extra_info('peername')}")
        try:
            self._socket.send(bytes(data), target, device=device)
        except OSError as error:
            self._protocol.error_received(error)

    def is_closing(self) -> bool:
        return self._closing

    def close(self) -> None:
        if not self._closing:
            self._closing = True
            self._socket.close()
            self._loop.call_soon(self._protocol.connection_lost, None)

    def abort(self) -> None:
        self.close()

    def release(self) -> None:
        """Close the socket of a program that has exited."""
        self.close()

    def get_write_buffer_size(self) -> int:
        return 0

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        assert isinstance(protocol, asyncio.DatagramProtocol)
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol
