"""The transports that served code sees: the boundary between a pod's code and its kernel.

Calls into the pod's network run outside all pods.  Events from the network wait in an inbox and
reach the protocol through the event loop, in the context of the code that opened the socket.
"""

from __future__ import annotations

import asyncio
import contextvars
import ipaddress
import socket
import sys
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.net.addr import unmapped_host
from podwire.emulator.net.stack.sock.udp import MAX_PAYLOAD, MAX_PAYLOAD6
from podwire.testing.instances.errors import LIBRARIES
from podwire.testing.instances.instance import CURRENT, State, outside_pods
from podwire.testing.serving.network.errors import crossed
from podwire.testing.serving.network.pod import (
    address_infos,
    kernel_task,
    known_addresses,
    resolve,
)
from podwire.testing.serving.network.ports import Port
from podwire.testing.serving.network.socket_view import SocketView

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance

    Bytes = bytes | bytearray | memoryview

# More datagrams than this are dropped while they wait for the program or for a name lookup.
MAX_WAITING_DATAGRAMS: Final = 256


class Boundary(asyncio.BaseTransport):
    """A protocol for the network's transport, and a transport for the protocol of served code."""

    def __init__(self, instance: Instance, context: contextvars.Context | None = None) -> None:
        super().__init__()
        self._instance = instance
        self._context = contextvars.copy_context() if context is None else context
        self._inner: Any = None
        self._protocol: Any = None
        self._inbox: deque[Any] = deque()
        self._is_scheduled = False
        self._is_closing = False
        self._is_lost = False
        self._error: Exception | None = None
        self._info: dict[str, Any] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._inner = transport
        self._info = {name: transport.get_extra_info(name) for name in ("sockname", "peername")}
        self._instance.sockets[self] = self.release
        if self._is_closing or self._instance.state is State.DEAD:
            self.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        check = self._instance.check_container
        if check is None or self._is_closing or self._instance.state is State.DEAD:
            self._lose(exc)
        else:
            kernel_task(self._instance, check()).add_done_callback(lambda _: self._lose(exc))

    def _lose(self, exc: Exception | None) -> None:
        self._is_lost = True
        self._error = self._error or exc
        self._instance.sockets.pop(self, None)
        self._wake()

    def start(self, protocol: asyncio.BaseProtocol) -> None:
        """Connect the protocol of served code; the caller runs in the pod."""
        self._protocol = protocol
        protocol.connection_made(self)
        self._wake()

    def _wake(self) -> None:
        loop = self._instance.loop
        if self._protocol is not None and not self._is_scheduled and not loop.is_closed():
            self._is_scheduled = True
            loop.call_soon(self._deliver, context=self._context)

    def _deliver(self) -> None:
        self._is_scheduled = False
        if self._instance.state is State.DEAD and self._protocol is not None:
            # Only the protocols of libraries learn of the end, which shared clients wait for.
            module = sys.modules.get(type(self._protocol).__module__)
            if not str(getattr(module, "__file__", "")).startswith(LIBRARIES):
                self._protocol = None
        if self._protocol is None:
            return
        try:
            self._deliver_inbox()
        except Exception as error:  # a protocol's bug fails only its own connection
            message = "Fatal error: a protocol's callback failed."
            self._instance.loop.call_exception_handler(
                {"message": message, "exception": error, "transport": self}
            )
            self._force_close(error)
        if self._is_lost and self._notices_loss():
            protocol, self._protocol, self._is_closing = self._protocol, None, True
            protocol.connection_lost(self._error)

    def _notices_loss(self) -> bool:
        """Whether the protocol learns now that the socket has ended."""
        return not self._inbox

    def report_loss(self) -> None:
        """After a crash, notify the protocol on behalf of living code that shares it."""
        is_callers = self._instance.has_crashed and CURRENT.get() is not self._instance
        if is_callers and self._protocol is not None and not self._instance.loop.is_closed():
            protocol, self._protocol = self._protocol, None
            self._instance.loop.call_soon(protocol.connection_lost, self._error)

    def _deliver_inbox(self) -> None:
        raise NotImplementedError

    def _call(self, method: str, *args: Any) -> None:
        if self._inner is not None and not self._is_lost:
            outside_pods().run(getattr(self._inner, method), *args)

    def _stop_reading(self) -> None:
        self._is_closing = True
        self._inbox.clear()
        if self._is_lost:
            self._wake()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._info.get(name, default)

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        if self._instance.is_unwinding:
            self.report_loss()
        if not self._is_closing:
            self._stop_reading()
            self._call("close")

    def abort(self) -> None:
        self._force_close(None)

    def _force_close(self, error: Exception | None) -> None:
        # asyncio's TLS calls this when a handshake fails.
        self._error = self._error or error
        self._stop_reading()
        self._call("abort")

    def release(self) -> None:
        """Close the socket because the program has exited or closed its descriptor."""
        if not self._is_closing:
            self.abort()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_protocol(self) -> Any:
        return self._protocol

    def get_write_buffer_size(self) -> int:
        return 0 if self._is_lost else int(self._inner.get_write_buffer_size())


def _destination(address: Any) -> tuple[bytes, int]:
    """Return a value that is equal for all spellings of a socket address."""
    return ipaddress.ip_address(unmapped_host(address[0])).packed, address[1]


class PodDatagramTransport(Boundary, asyncio.DatagramTransport):
    """A UDP socket of served code."""

    def __init__(self, instance: Instance) -> None:
        super().__init__(instance)
        self._lookups: set[asyncio.Task[None]] = set()
        self.ports: tuple[Port, ...] = ()
        # Closes the socket object that the program has passed to the event loop.
        self.on_close: Callable[[], None] = lambda: None

    def _stop_reading(self) -> None:
        super()._stop_reading()
        self.on_close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        local, peer = self._info["sockname"], self._info["peername"]
        self._info["socket"] = SocketView(socket.SOCK_DGRAM, local, peer)
        self.ports = (Port(socket.SOCK_DGRAM, *local[:2]),)

    def datagram_received(self, data: bytes, address: tuple[str, int]) -> None:
        self._receive("datagram_received", data, address)

    def error_received(self, exc: Exception) -> None:
        self._receive("error_received", exc)

    def _receive(self, *event: Any) -> None:
        if len(self._inbox) < MAX_WAITING_DATAGRAMS and not self._is_closing:
            self._inbox.append(event)
            self._wake()

    def _deliver_inbox(self) -> None:
        while self._inbox:
            method, *args = self._inbox.popleft()
            getattr(self._protocol, method)(*args)

    def sendto(self, data: Bytes, addr: Any = None) -> None:
        if CURRENT.get() not in (None, self._instance):
            raise crossed(self._instance, CURRENT.get())
        if addr is None:
            self._send(data, None)
        elif known := known_addresses(addr[0]):
            self._send(data, (known[0], *addr[1:]))
        elif len(self._lookups) < MAX_WAITING_DATAGRAMS:
            task = self._instance.loop.create_task(self._send_to_name(bytes(data), *addr[:2]))
            self._lookups.add(task)
            task.add_done_callback(self._lookups.discard)

    def _send(self, data: Bytes, address: Any) -> None:
        """Check a datagram here, because in real time the kernel could only object later."""
        peer = self._info["peername"]
        if peer and address not in (None, peer) and _destination(address) != _destination(peer):
            raise ValueError(f"Invalid address: must be None or {peer}")
        if self._is_closing:
            return
        host = (address or peer or self._info["sockname"])[0]
        if memoryview(data).nbytes > (MAX_PAYLOAD6 if ":" in unmapped_host(host) else MAX_PAYLOAD):
            self._protocol.error_received(linux.error(linux.EMSGSIZE))
        else:
            self._call("sendto", data, address)

    async def _send_to_name(self, data: bytes, host: str, port: int) -> None:
        try:
            found, family = await resolve(self._instance, host), self._info["socket"].family
            self._send(data, address_infos(found, port, family, socket.SOCK_DGRAM)[0][4])
        except OSError as error:
            self.error_received(error)

    def close(self) -> None:
        """Close the socket after the datagrams that wait for a name lookup were sent."""
        if self._lookups:
            next(iter(self._lookups)).add_done_callback(lambda _: self.close())
        else:
            super().close()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing: datagrams are never buffered."""
