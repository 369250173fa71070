"""The event loop's network methods, which use the pod when served code calls them."""

from __future__ import annotations

import asyncio
import functools
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.aio.asyncio_network import of_family
from podwire.emulator.testing.instances.instance import in_pods, outside_pods
from podwire.emulator.testing.patches.installer import Hook, PatchSet
from podwire.emulator.testing.serving.network import endpoints
from podwire.emulator.testing.serving.network.errors import rejected
from podwire.emulator.testing.serving.network.guard import is_entrance, is_internet
from podwire.emulator.testing.serving.network.pod import (
    address_infos,
    host_text,
    lookup_name,
    port_number,
    resolve,
    unnamed_addresses,
)
from podwire.emulator.testing.serving.network.raw import RAW, RawConnection
from podwire.emulator.testing.serving.network.transports import PodTransport

if TYPE_CHECKING:
    from podwire.emulator.testing.instances.instance import Instance


def _raw_io(name: str, original: Hook, sock: socket.socket, *args: Any) -> Any:
    raw = RAW.get(sock) if RAW and isinstance(sock, socket.socket) else None
    return original(sock, *args) if raw is None else getattr(raw, name)(*args)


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
    if not is_internet(sock) or is_entrance(address):
        await _on_host(original(sock, address))
    elif sock.type != socket.SOCK_STREAM:
        raise rejected(instance, "a plain UDP socket", "use loop.create_datagram_endpoint")
    else:
        transport = await endpoints.connect(instance, address[0], address[1], family=sock.family)
        RAW[sock] = RawConnection(transport)


async def _create_connection(
    instance: Instance,
    original: Hook,
    protocol_factory: Any,
    host: Any = None,
    port: Any = None,
    **options: Any,
) -> Any:
    sock = options.get("sock")
    if sock is not None and sock in RAW:
        transport = RAW.pop(sock).transport
        sock.close()
    elif is_entrance((host, port) if sock is None else sock.getpeername()):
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
    return await endpoints.start_client(transport, protocol_factory, host, options)


async def _create_server(
    instance: Instance,
    original: Hook,
    protocol_factory: Any,
    host: Any = None,
    port: Any = None,
    **options: Any,
) -> Any:
    if (sock := options.get("sock")) is not None:
        if is_internet(sock):
            raise rejected(instance, "a listening socket of the host", "pass a host and a port")
        return await original(protocol_factory, host, port, **options)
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
        raise rejected(instance, "a plain UDP socket", "pass local_addr or remote_addr")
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
        "asyncio.BaseEventLoop: sock_recv": functools.partial(_raw_io, "sock_recv"),
        "asyncio.BaseEventLoop: sock_recv_into": functools.partial(_raw_io, "sock_recv_into"),
        "asyncio.BaseEventLoop: sock_sendall": functools.partial(_raw_io, "sock_sendall"),
        "asyncio.BaseEventLoop: start_tls": _start_tls,
    }
)
