"""The event loop's network methods, which use the pod when served code calls them."""

from __future__ import annotations

import asyncio
import functools
import select
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.net.aio.asyncio_network import of_family
from podwire.testing.instances.instance import (
    CURRENT,
    in_pods,
    outside_pods,
    reporting_rejection,
)
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.network import endpoints, processes
from podwire.testing.serving.network.entrances import is_cluster_request
from podwire.testing.serving.network.errors import rejected
from podwire.testing.serving.network.guard import is_internet
from podwire.testing.serving.network.options import NODELAY
from podwire.testing.serving.network.plain_sockets import own_socket, plain_socket
from podwire.testing.serving.network.pod import (
    address_infos,
    host_text,
    lookup_name,
    port_number,
    resolve,
    unnamed_addresses,
)
from podwire.testing.serving.network.readiness import SOCKET_METHODS
from podwire.testing.serving.network.tcp_transport import PodTransport

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


def _socket_io(name: str, original: Hook, sock: socket.socket, *args: Any) -> Any:
    if plain_socket(sock) is None:
        return reporting_rejection(original, sock, *args)
    return SOCKET_METHODS[name](sock, *args)


def _watch(event: int, original: Hook, fd: Any, *call: Any, **named: Any) -> Any:
    """Add a callback for a descriptor, or without a callback, remove it."""
    call = (*call, *named.values())
    if CURRENT.get() is None or (plain := plain_socket(fd)) is None:
        return reporting_rejection(original, fd, *call)
    descriptor = fd if isinstance(fd, int) else fd.fileno()
    return plain.pair.watch(
        event, descriptor, functools.partial(call[0], *call[1:]) if call else None
    )


def _take_connection(instance: Instance, sock: socket.socket) -> PodTransport:
    """Move a connection from a plain socket to asyncio."""
    sock.setblocking(False)
    transport = own_socket(instance, sock).pair.detach()
    sock.close()
    if transport is None:
        raise linux.error(linux.ENOTCONN)
    transport.get_extra_info("socket").apply_options({NODELAY: 1})
    return transport


def _start_tls(original: Hook, transport: Any, *args: Any, **options: Any) -> Any:
    if not isinstance(transport, PodTransport):
        return original(transport, *args, **options)
    # uvloop's method accepts only its own transports.
    loop: Any = asyncio.get_running_loop()
    return asyncio.BaseEventLoop.start_tls(loop, transport, *args, **options)


async def _on_host(call: Any) -> Any:
    return await asyncio.get_running_loop().create_task(call, context=outside_pods())


async def _getaddrinfo(
    instance: Instance, _: Hook, host: Any, port: Any, *, flags: int = 0, **hints: int
) -> Any:
    name, family = lookup_name(host, flags), hints.get("family", 0)
    addresses = unnamed_addresses(instance, name, family, flags) or await resolve(instance, name)
    return address_infos(addresses, port, family, hints.get("type", 0))


async def _getnameinfo(instance: Instance, _: Hook, sockaddr: Any, flags: int = 0) -> Any:
    if not flags & socket.NI_NUMERICHOST:
        raise rejected(instance, "a reverse name lookup", "")
    return sockaddr[0], str(sockaddr[1])


async def _sock_connect(
    instance: Instance, original: Hook, sock: socket.socket, address: Any
) -> None:
    if not is_internet(sock) or is_cluster_request(address):
        await _on_host(original(sock, address))
    elif sock.type != socket.SOCK_STREAM:
        raise rejected(instance, "a plain UDP socket", "use loop.create_datagram_endpoint")
    else:
        await own_socket(instance, sock).sock_connect(sock, address)


async def _create_connection(
    instance: Instance,
    original: Hook,
    protocol_factory: Any,
    host: Any = None,
    port: Any = None,
    **options: Any,
) -> Any:
    sock = options.get("sock")
    if sock is not None and plain_socket(sock) is not None:
        transport = _take_connection(instance, sock)
    elif is_cluster_request((host, port) if sock is None else sock.getpeername()):
        return await _on_host(original(protocol_factory, host, port, **options))
    elif sock is not None:
        # A socket that was connected on the host is rejected when served code sends on it.
        return await original(protocol_factory, host, port, **options)
    elif host is None and port is None:
        raise ValueError("host and port was not specified and no sock specified")
    else:
        host, local = host_text(host) or "localhost", options.get("local_addr")
        transport = await endpoints.connect(
            instance, host, port_number(port), local, family=options.get("family", 0)
        )
    name = host if options.get("server_hostname") is None else options["server_hostname"]
    return await endpoints.start_protocol(
        transport, protocol_factory, options, server_hostname=name
    )


async def _connect_accepted_socket(
    instance: Instance, original: Hook, protocol_factory: Any, sock: socket.socket, **options: Any
) -> Any:
    if plain_socket(sock) is None:
        return await original(protocol_factory, sock, **options)
    transport = _take_connection(instance, sock)
    return await endpoints.start_protocol(transport, protocol_factory, options, server_side=True)


async def _create_server(
    instance: Instance,
    original: Hook,
    protocol_factory: Any,
    host: Any = None,
    port: Any = None,
    **options: Any,
) -> Any:
    if (sock := options.get("sock")) is not None:
        if not is_internet(sock):
            return await original(protocol_factory, host, port, **options)
        plain = own_socket(instance, sock)
        adopted = plain.listen(sock, options.get("backlog", endpoints.ASYNCIO_BACKLOG))
        await adopted.adopt(sock, protocol_factory, options)
        if error := plain.take_error():
            raise error
        return adopted
    family = options.get("family", 0)
    hosts = [host] if isinstance(host, str) else list(host or ())
    if not host:
        hosts = of_family(unnamed_addresses(instance, "", family, socket.AI_PASSIVE), family)
    server = endpoints.PodServer(instance, protocol_factory, options)
    await server.listen(hosts, port_number(port))
    return server


async def _create_datagram_endpoint(
    instance: Instance,
    original: Hook,
    protocol_factory: Any,
    local_addr: Any = None,
    remote_addr: Any = None,
    **options: Any,
) -> Any:
    sock = options.get("sock")
    if sock is not None and is_internet(sock):
        if sock.type != socket.SOCK_DGRAM:
            raise ValueError(f"A UDP Socket was expected, got {sock!r}")
        if not (plain := own_socket(instance, sock)).ports:
            sock.bind(("", 0))
        opened = await endpoints.open_datagram(
            instance, protocol_factory, plain.sockname, plain.peername, sock.family
        )
        opened[0].on_close = sock.close
        return opened
    if sock is not None or options.get("family") == socket.AF_UNIX:
        return await original(protocol_factory, local_addr, remote_addr, **options)
    return await endpoints.open_datagram(
        instance, protocol_factory, local_addr, remote_addr, options.get("family", 0)
    )


LOOP: Final = PatchSet(
    {
        "asyncio.BaseEventLoop: getaddrinfo": in_pods(_getaddrinfo),
        "asyncio.BaseEventLoop: getnameinfo": in_pods(_getnameinfo),
        "asyncio.BaseEventLoop: sock_connect": in_pods(_sock_connect),
        "asyncio.BaseEventLoop: create_connection": in_pods(_create_connection),
        "asyncio.BaseEventLoop: create_server": in_pods(_create_server),
        "asyncio.BaseEventLoop: create_datagram_endpoint": in_pods(_create_datagram_endpoint),
        "asyncio.BaseEventLoop: connect_accepted_socket": in_pods(_connect_accepted_socket),
        "asyncio.BaseEventLoop: add_reader remove_reader": functools.partial(_watch, select.POLLIN),
        "asyncio.BaseEventLoop: add_writer remove_writer": functools.partial(
            _watch, select.POLLOUT
        ),
        "asyncio.BaseEventLoop: sock_accept": functools.partial(_socket_io, "sock_accept"),
        "asyncio.BaseEventLoop: sock_recv": functools.partial(_socket_io, "sock_recv"),
        "asyncio.BaseEventLoop: sock_recv_into": functools.partial(_socket_io, "sock_recv_into"),
        "asyncio.BaseEventLoop: sock_sendall": functools.partial(_socket_io, "sock_sendall"),
        "asyncio.BaseEventLoop: start_tls": _start_tls,
        "asyncio.BaseEventLoop: subprocess_exec": in_pods(processes.start_from_loop),
        "asyncio.BaseEventLoop: subprocess_shell": in_pods(processes.start_shell_from_loop),
    }
)
