"""Opens the connections, servers and UDP sockets of served code in its pod."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import ipaddress
import socket
import ssl
from asyncio import sslproto
from typing import TYPE_CHECKING, Any

from podwire.emulator.testing.instances.instance import outside_pods
from podwire.emulator.testing.serving.network.pod import in_kernel
from podwire.emulator.testing.serving.network.socket_view import SocketView
from podwire.emulator.testing.serving.network.transports import PodDatagramTransport, PodTransport

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.testing.instances.instance import Instance

    Factory = Callable[[], asyncio.BaseProtocol]


async def connect(
    instance: Instance, host: str, port: int, local: Any = None, *, family: int = 0
) -> PodTransport:
    """Open a TCP connection whose protocol has not started yet."""
    transport = PodTransport(instance)
    create = functools.partial(instance.network.create_connection, family=family, local_addr=local)
    try:
        await in_kernel(instance, create, lambda: transport, host, port)
    except BaseException:
        transport.abort()
        raise
    return transport


def _tls_layer(protocol: Any, options: dict[str, Any], waiter: Any, **role: Any) -> Any:
    context = ssl.create_default_context() if options["ssl"] is True else options["ssl"]
    role |= {key: options.get(key) for key in ("ssl_handshake_timeout", "ssl_shutdown_timeout")}
    loop = asyncio.get_running_loop()
    return sslproto.SSLProtocol(loop, protocol, context, waiter, **role)


async def start_client(
    transport: PodTransport, factory: Factory, host: str | None, options: dict[str, Any]
) -> tuple[Any, Any]:
    """Start the protocol of a new connection; ``options`` are those of ``create_connection``."""
    try:
        protocol = factory()
        if not options.get("ssl"):
            transport.start(protocol)
            return transport, protocol
        name = host if options.get("server_hostname") is None else options["server_hostname"]
        waiter = asyncio.get_running_loop().create_future()
        layer = _tls_layer(protocol, options, waiter, server_hostname=name)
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
        self._backlog: int = options.get("backlog", 100)
        # Connections that arrived before ``start_serving``.
        self._waiting: list[PodTransport] = []
        self._closed = asyncio.Event()

    async def listen(self, hosts: list[str], port: int) -> None:
        """Listen on each of these addresses."""
        self._instance.sockets[self] = self.close
        try:
            await in_kernel(self._instance, self._listen, hosts, port)
        except BaseException:
            self.close()
            raise

    async def _listen(self, hosts: list[str], port: int) -> None:
        def accept() -> Any:
            return PodTransport(self._instance, self._context.copy(), self._accepted)

        network, given = self._instance.network, self._options.get("family", 0)
        for host in hosts:
            # asyncio sets IPV6_V6ONLY, which a pod's network does for a socket without a host.
            is_separate = given != socket.AF_INET and _is_any_ipv6(host)
            family = socket.AF_INET6 if is_separate else given
            listener = await network.create_server(
                accept, None if is_separate else host, port, family=family, backlog=self._backlog
            )
            self._listeners.append(listener)
            self.sockets += (SocketView(socket.SOCK_STREAM, listener.address),)

    def _accepted(self, transport: PodTransport) -> None:
        if not self._is_started:
            if len(self._waiting) < self._backlog:
                self._waiting.append(transport)
            else:
                transport.abort()
            return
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
        while self._waiting:
            self._waiting.pop().abort()
        self._closed.set()

    def _clients(self) -> list[PodTransport]:
        transports = (each for each in self._instance.sockets if isinstance(each, PodTransport))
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
        while self._waiting:
            self._accepted(self._waiting.pop(0))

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
