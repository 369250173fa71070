"""Opens the connections, servers and UDP sockets of served code in its pod."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import ipaddress
import socket
import ssl
from asyncio import sslproto
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import outside_pods
from podwire.testing.serving.default_resolvers import check_default_resolver
from podwire.testing.serving.network.entrances import check_entrance, check_refused
from podwire.testing.serving.network.options import NODELAY, Option, socket_options
from podwire.testing.serving.network.pod import in_kernel, queue_change
from podwire.testing.serving.network.ports import Port, check_port
from podwire.testing.serving.network.socket_view import SocketView
from podwire.testing.serving.network.tcp_transport import PodTransport
from podwire.testing.serving.network.transports import PodDatagramTransport

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance

    Factory = Callable[[], asyncio.BaseProtocol]

ASYNCIO_BACKLOG: Final = 100
# Linux's somaxconn.  The pod's kernel gets this backlog, because packets arrive in batches, during
# which no program can accept.  The program's backlog limits the connections that wait for it.
MAX_BACKLOG: Final = 4096


async def connect(
    instance: Instance, host: str, port: int, local: Any = None, *, family: int = 0
) -> PodTransport:
    """Open a TCP connection whose protocol has not started yet."""
    check_entrance(instance, (host, port))
    check_default_resolver(instance)
    transport = PodTransport(instance)
    create = functools.partial(instance.network.create_connection, family=family, local_addr=local)
    try:
        await in_kernel(instance, create, lambda: transport, host, port)
    except BaseException as error:
        transport.abort()
        if isinstance(error, OSError):
            check_refused(instance, host, port)
        raise
    return transport


def _tls_layer(protocol: Any, options: dict[str, Any], waiter: Any, **role: Any) -> Any:
    context = ssl.create_default_context() if options["ssl"] is True else options["ssl"]
    role |= {key: options.get(key) for key in ("ssl_handshake_timeout", "ssl_shutdown_timeout")}
    loop = asyncio.get_running_loop()
    return sslproto.SSLProtocol(loop, protocol, context, waiter, **role)


async def start_protocol(
    transport: PodTransport, factory: Factory, options: dict[str, Any], **role: Any
) -> tuple[Any, Any]:
    """Start the protocol of a connection; ``options`` are those of ``create_connection``."""
    try:
        protocol = factory()
        if not options.get("ssl"):
            transport.start(protocol)
            return transport, protocol
        waiter = asyncio.get_running_loop().create_future()
        layer = _tls_layer(protocol, options, waiter, **role)
        secure = layer._app_transport
        transport.start(layer)
        await waiter
    except BaseException:
        transport.abort()
        raise
    return secure, protocol


async def open_datagram(
    instance: Instance, factory: Factory, local: Any, remote: Any, family: int
) -> tuple[PodDatagramTransport, asyncio.BaseProtocol]:
    """Open a UDP socket."""
    check_default_resolver(instance)
    transport = PodDatagramTransport(instance)
    create = functools.partial(instance.network.create_datagram_endpoint, family=family)
    try:
        await in_kernel(instance, create, lambda: transport, local, remote)
        protocol = factory()
        transport.start(protocol)
    except BaseException:
        transport.abort()
        raise
    return transport, protocol


def _is_any_ipv6(host: str) -> bool:
    try:
        return ipaddress.IPv6Address(host).is_unspecified
    except ValueError:
        return False


class PodServer(asyncio.AbstractServer):
    """The listening sockets of one ``create_server`` call of served code."""

    def __init__(self, instance: Instance, factory: Factory, options: dict[str, Any]) -> None:
        self.sockets: tuple[SocketView, ...] = ()
        self._instance = instance
        self._factory = factory
        self._options = options
        self._context = contextvars.copy_context()
        self._listeners: list[Any] = []
        self._is_started = bool(options.get("start_serving", True))
        self.backlog: int = options.get("backlog", ASYNCIO_BACKLOG)
        # The socket options that connections inherit.
        self.inherited: dict[Option, Any] = {
            (socket.SOL_SOCKET, socket.SO_TYPE): socket.SOCK_STREAM
        }
        # The index of the listener of each connection that the program has not accepted.
        self._unaccepted: dict[PodTransport, int] = {}
        self.ports: list[Port] = []
        # Connections that arrived before ``start_serving``; a plain socket accepts them itself.
        self.waiting: list[PodTransport] = []
        self.on_waiting: Callable[[], None] = lambda: None
        self._on_close: Callable[[], None] = lambda: None
        self._closed = asyncio.Event()

    async def listen(self, hosts: list[str], port: int) -> None:
        """Listen on each of these addresses."""
        self._instance.sockets[self] = self.close
        try:
            await in_kernel(self._instance, self.open, hosts, port)
            for view in self.sockets:
                bound = Port(socket.SOCK_STREAM, *view.getsockname()[:2], v6only=True)
                self.ports.append(check_port(self._instance, self, bound))
        except BaseException:
            self.close()
            raise

    async def adopt(self, sock: socket.socket, factory: Factory, options: dict[str, Any]) -> None:
        """Serve the plain socket that this server listens for, and close it in the end."""
        self._factory, self._options, self._on_close = factory, self._options | options, sock.close
        self._context = contextvars.copy_context()
        await in_kernel(self._instance, asyncio.sleep, 0)  # it listens after that
        if options.get("start_serving", True):
            await self.start_serving()

    async def open(self, hosts: list[str], port: int) -> None:
        """Open the listeners in the pod's kernel."""

        def accept(index: int) -> Any:
            transport = PodTransport(self._instance, self._context.copy(), self._accepted)
            self._unaccepted[transport] = index
            return transport

        network, given = self._instance.network, self._options.get("family", 0)
        for host in hosts:
            # asyncio sets IPV6_V6ONLY, which a pod's network does for a socket without a host.
            is_v6only = self._options.get("v6only", True)
            is_separate = is_v6only and given != socket.AF_INET and _is_any_ipv6(host)
            family = socket.AF_INET6 if is_separate else given
            listener = await network.create_server(
                functools.partial(accept, len(self._listeners)),
                None if is_separate else host,
                port,
                family=family,
                backlog=MAX_BACKLOG,
            )
            self._listeners.append(listener)
            view = SocketView(socket.SOCK_STREAM, listener.address, on_option=self.apply_options)
            view.options = self.inherited
            self.sockets += (view,)
            self.apply_options()
        if self._closed.is_set():
            self.close()

    def apply_options(self) -> None:
        """Pass ``backlog`` and ``inherited`` on to the pod's kernel."""
        limit = min(max(self.backlog, 0) + 1, MAX_BACKLOG)
        options = socket_options(self.inherited)._replace(nagle=False, max_unaccepted=limit)
        for listener in self._listeners:
            outside_pods().run(listener.set_options, options)

    def count_accepted(self, transport: PodTransport) -> None:
        """Free the place of a connection in the backlog."""
        listener = self._listeners[self._unaccepted.pop(transport)]
        outside_pods().run(listener.count_accepted)

    def _accepted(self, transport: PodTransport) -> None:
        if not self._is_started:
            if len(self.waiting) < MAX_BACKLOG and not self._closed.is_set():
                self.waiting.append(transport)
                self.on_waiting()
            else:
                self.count_accepted(transport)
                transport.abort()
            return
        self.count_accepted(transport)
        own = {NODELAY: 1, (socket.SOL_SOCKET, socket.SO_ACCEPTCONN): 0}
        transport.get_extra_info("socket").apply_options(self.inherited | own)
        try:
            protocol = self._factory()
            if self._options.get("ssl"):
                protocol = _tls_layer(protocol, self._options, None, server_side=True)
            transport.start(protocol)
        except BaseException:
            transport.abort()
            raise

    def get_loop(self) -> asyncio.AbstractEventLoop:
        return self._instance.loop

    def is_serving(self) -> bool:
        is_open = not self._closed.is_set() and all(each.is_serving() for each in self._listeners)
        return self._is_started and is_open

    def close(self) -> None:
        """Stop listening; accepted connections stay open."""
        self._instance.sockets.pop(self, None)
        self.sockets = ()
        for listener in self._listeners:
            outside_pods().run(listener.close)
        while self.waiting:
            self.waiting.pop().abort()
        self._closed.set()
        self._on_close()
        queue_change(self._instance, self._until_ports_are_free)

    async def _until_ports_are_free(self) -> None:
        for listener in self._listeners:
            await listener.wait_closed()

    def _clients(self) -> list[PodTransport]:
        transports = (each for each in [*self._instance.sockets] if isinstance(each, PodTransport))
        return [each for each in transports if each.on_accept == self._accepted]

    def close_clients(self) -> None:
        """Close the accepted connections."""
        for transport in self._clients():
            transport.close()

    def abort_clients(self) -> None:
        """Reset the accepted connections."""
        for transport in self._clients():
            transport.abort()

    async def start_serving(self) -> None:
        """Start to accept connections."""
        self._is_started = True
        while self.waiting:
            self._accepted(self.waiting.pop(0))

    async def serve_forever(self) -> None:
        """Serve until the server is closed or the task is cancelled."""
        await self.start_serving()
        try:
            await self._closed.wait()
        finally:
            self.close()

    async def wait_closed(self) -> None:
        """Wait until the server is closed or its container exits."""
        if self._closed.is_set():
            return
        waits = [self._instance.loop.create_task(each.wait_closed()) for each in self._listeners]
        try:
            await asyncio.gather(*waits)
        finally:
            for task in waits:
                task.cancel()
