"""The functions of the socket module, which use the pod when served code calls them."""

from __future__ import annotations

import errno
import functools
import socket
import ssl
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError
from podwire.emulator.testing.instances.instance import CURRENT
from podwire.emulator.testing.serving.network import blocking_sockets
from podwire.emulator.testing.serving.network.blocking_sockets import BRIDGES, inode
from podwire.emulator.testing.serving.network.errors import crossed
from podwire.emulator.testing.serving.network.guard import is_entrance, is_internet
from podwire.emulator.testing.serving.network.pod import (
    address_infos,
    host_text,
    lookup_name,
    unnamed_addresses,
)
from podwire.emulator.testing.serving.network.raw import RAW

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.testing.instances.instance import Instance
    from podwire.emulator.testing.patches.installer import Patches
    from podwire.emulator.testing.serving.network.virtual_bridge import VirtualBridge

    Original = Callable[..., Any]


def hook_sockets(patches: Patches) -> None:
    """Make the socket module depend on who calls it."""
    BRIDGES.clear()  # of sockets that outlived the previous hooks
    patches.wrap(socket, "getaddrinfo", _getaddrinfo)
    patches.wrap(socket, "gethostbyname", _gethostbyname)
    patches.wrap(socket, "gethostbyname_ex", _gethostbyname_ex)
    patches.wrap(socket, "gethostname", _gethostname)
    patches.wrap(socket, "gethostbyaddr", _gethostbyaddr)
    patches.wrap(socket.socket, "connect", _connect)
    patches.wrap(socket.socket, "connect_ex", _connect_ex)
    patches.wrap(socket.socket, "_real_close", _close)
    for name in ("sockname", "peername"):
        patches.wrap(socket.socket, f"get{name}", functools.partial(_address, name))
    for name in ("recv", "recv_into", "recvfrom", "recvmsg", "send", "sendmsg", "shutdown"):
        patches.wrap(socket.socket, name, _in_virtual_time)
    for name in ("read", "write", "send", "do_handshake", "unwrap"):
        patches.wrap(ssl.SSLSocket, name, _in_virtual_time)
    patches.wrap(socket.socket, "sendall", _sendall)
    patches.wrap(socket.socket, "sendfile", _sendfile)
    patches.wrap(socket.socket, "setsockopt", _setsockopt)
    for name in ("send", "sendall", "sendmsg", "sendfile"):
        patches.wrap(socket.socket, name, _send)
    for name in ("send", "write"):
        patches.wrap(ssl.SSLSocket, name, _send)


def _getaddrinfo(original: Original, *args: Any, **options: Any) -> Any:
    if (instance := CURRENT.get()) is None:
        return original(*args, **options)
    names = ("host", "port", "family", "type", "proto", "flags")
    given = {**dict.fromkeys(names[2:], 0), **dict(zip(names, args, strict=False)), **options}
    name = lookup_name(given["host"], given["flags"])
    known = unnamed_addresses(instance, name, given["family"], given["flags"])
    addresses = known or blocking_sockets.lookup(instance, name)
    return address_infos(addresses, given["port"], given["family"], given["type"])


def _ipv4_addresses(instance: Instance, host: str) -> list[str]:
    found = address_infos(
        blocking_sockets.lookup(instance, host), 0, socket.AF_INET, socket.SOCK_STREAM
    )
    return [address[0] for *_, address in found]


def _gethostbyname(original: Original, host: str) -> Any:
    if (instance := CURRENT.get()) is None:
        return original(host)
    return _ipv4_addresses(instance, host_text(host) or "0.0.0.0")[0]


def _gethostbyname_ex(original: Original, host: str) -> Any:
    if (instance := CURRENT.get()) is None:
        return original(host)
    return host, [], _ipv4_addresses(instance, host_text(host))


def _gethostname(original: Original) -> Any:
    return original() if (instance := CURRENT.get()) is None else instance.pod


def _gethostbyaddr(original: Original, host: str) -> Any:
    """Answer for the pod's own entries in /etc/hosts; the audit hook rejects other lookups."""
    if (instance := CURRENT.get()) is not None:
        own = [(instance.pod, address) for address in instance.addresses]
        for name, address in (*own, ("localhost", "127.0.0.1"), ("localhost", "::1")):
            if host in (name, address):
                return name, [], [address]
    return original(host)


def _dialing_pod(sock: socket.socket, address: Any) -> Instance | None:
    instance = CURRENT.get()
    if instance is None or not is_internet(sock) or sock.type != socket.SOCK_STREAM:
        return None
    return None if is_entrance(address) else instance


def _connect(original: Original, sock: socket.socket, address: Any) -> None:
    if (instance := _dialing_pod(sock, address)) is None:
        original(sock, address)
        return
    try:
        blocking_sockets.connect(instance, sock, host_text(address[0]) or "localhost", address[1])
    except UsageError:
        sock.close()  # callers close it only after an OSError
        raise


def _connect_ex(original: Original, sock: socket.socket, address: Any) -> Any:
    if _dialing_pod(sock, address) is None:
        return original(sock, address)
    try:
        _connect(original, sock, address)
    except socket.gaierror:
        raise
    except OSError as error:
        return error.errno or errno.EAGAIN  # a timeout has no number
    return 0


def _close(original: Original, sock: socket.socket, *args: Any) -> None:
    if RAW and (raw := RAW.pop(sock, None)) is not None:
        raw.transport.close()
    bridge = BRIDGES.pop(inode(sock), None) if BRIDGES else None
    original(sock, *args)
    if bridge is not None and bridge.virtual is not None:
        bridge.virtual.wake(is_closed=True)


def _virtual(sock: socket.socket) -> VirtualBridge | None:
    bridge = BRIDGES.get(inode(sock)) if BRIDGES else None
    return None if bridge is None else bridge.virtual


def _in_virtual_time(original: Original, sock: socket.socket, *args: Any, **options: Any) -> Any:
    if (virtual := _virtual(sock)) is None:
        return original(sock, *args, **options)
    return virtual.call(functools.partial(original, **options), sock, *args)


def _sendall(original: Original, sock: socket.socket, data: Any, *flags: int) -> None:
    if _virtual(sock) is None:
        original(sock, data, *flags)
        return
    rest = memoryview(data).cast("B")
    while rest:
        rest = rest[sock.send(rest, *flags) :]


def _sendfile(original: Original, sock: Any, *args: Any, **options: Any) -> Any:
    if _virtual(sock) is None:
        return original(sock, *args, **options)
    return sock._sendfile_use_send(*args, **options)


def _setsockopt(original: Original, sock: socket.socket, level: int, *args: Any) -> None:
    # A Unix socket has no TCP options.
    if level == socket.SOL_SOCKET or _virtual(sock) is None:
        original(sock, level, *args)


def _address(name: str, original: Original, sock: socket.socket) -> Any:
    if RAW and (raw := RAW.get(sock)) is not None:
        return raw.transport.get_extra_info(name)
    if BRIDGES and (bridge := BRIDGES.get(inode(sock))) is not None:
        return getattr(bridge, name)
    return original(sock)


def _send(original: Original, sock: socket.socket, *args: Any, **options: Any) -> Any:
    if is_foreign(sock):
        raise crossed(_owner(sock), CURRENT.get())
    return original(sock, *args, **options)


def is_foreign(sock: object) -> bool:
    """Whether the calling code may not send on a socket: another pod or the test connected it."""
    user = CURRENT.get()
    if (user is None and not BRIDGES) or not isinstance(sock, socket.socket):
        return False
    owner = _owner(sock)
    return owner is not user and (owner is not None or (is_internet(sock) and _reaches_host(sock)))


def _owner(sock: socket.socket) -> Instance | None:
    bridge = BRIDGES.get(inode(sock))
    return None if bridge is None else bridge.instance


def _reaches_host(sock: socket.socket) -> bool:
    try:
        return not is_entrance(sock.getpeername())
    except OSError:  # not connected: sending fails, or the audit hook sees its address
        return False
