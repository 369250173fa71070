"""The functions of the socket module, which use the pod when served code calls them."""

from __future__ import annotations

import errno
import functools
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.testing.instances.instance import CURRENT, in_pods
from podwire.emulator.testing.patches.installer import Hook, PatchSet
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
from podwire.emulator.testing.serving.thread_pauses import between_pauses

if TYPE_CHECKING:
    from podwire.emulator.testing.instances.instance import Instance
    from podwire.emulator.testing.serving.network.virtual_bridge import VirtualBridge


def _getaddrinfo(instance: Instance, _: Hook, *args: Any, **options: Any) -> Any:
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


def _gethostbyname(instance: Instance, _: Hook, host: str) -> Any:
    return _ipv4_addresses(instance, host_text(host) or "0.0.0.0")[0]


def _gethostbyname_ex(instance: Instance, _: Hook, host: str) -> Any:
    return host, [], _ipv4_addresses(instance, host_text(host))


def _gethostbyaddr(instance: Instance, original: Hook, host: str) -> Any:
    """Answer for the pod's own entries in /etc/hosts; the audit hook rejects other lookups."""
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


def _connect(original: Hook, sock: socket.socket, address: Any) -> None:
    if (instance := _dialing_pod(sock, address)) is None:
        original(sock, address)
        return
    try:
        blocking_sockets.connect(instance, sock, host_text(address[0]) or "localhost", address[1])
    except UsageError:
        sock.close()  # callers close it only after an OSError
        raise


def _connect_ex(original: Hook, sock: socket.socket, address: Any) -> Any:
    if _dialing_pod(sock, address) is None:
        return original(sock, address)
    try:
        _connect(original, sock, address)
    except socket.gaierror:
        raise
    except OSError as error:
        return error.errno or errno.EAGAIN  # a timeout has no number
    return 0


def _close(original: Hook, sock: socket.socket, *args: Any) -> None:
    if RAW and (raw := RAW.pop(sock, None)) is not None:
        raw.transport.close()
    bridge = BRIDGES.pop(inode(sock), None) if BRIDGES else None
    original(sock, *args)
    if bridge is not None and bridge.virtual is not None:
        bridge.virtual.wake(is_closed=True)


def _virtual(sock: socket.socket) -> VirtualBridge | None:
    bridge = BRIDGES.get(inode(sock)) if BRIDGES else None
    return None if bridge is None else bridge.virtual


def _in_real_time(original: Hook, sock: socket.socket, *args: Any, **options: Any) -> Any:
    if BRIDGES and inode(sock) in BRIDGES:
        return between_pauses(original, sock, *args, **options)
    return original(sock, *args, **options)


def _in_virtual_time(original: Hook, sock: socket.socket, *args: Any, **options: Any) -> Any:
    if (virtual := _virtual(sock)) is None:
        return _in_real_time(original, sock, *args, **options)
    return virtual.call(functools.partial(original, **options), sock, *args)


def _sendall(original: Hook, sock: socket.socket, data: Any, *flags: int) -> None:
    if _virtual(sock) is None:
        _in_real_time(original, sock, data, *flags)
        return
    rest = memoryview(data).cast("B")
    while rest:
        rest = rest[sock.send(rest, *flags) :]


def _sendfile(original: Hook, sock: Any, *args: Any, **options: Any) -> Any:
    if _virtual(sock) is None:
        return original(sock, *args, **options)
    return sock._sendfile_use_send(*args, **options)


def _setsockopt(original: Hook, sock: socket.socket, level: int, *args: Any) -> None:
    # A Unix socket has no TCP options.
    if level == socket.SOL_SOCKET or _virtual(sock) is None:
        original(sock, level, *args)


def _address(name: str, original: Hook, sock: socket.socket) -> Any:
    if RAW and (raw := RAW.get(sock)) is not None:
        return raw.transport.get_extra_info(name)
    if BRIDGES and (bridge := BRIDGES.get(inode(sock))) is not None:
        return getattr(bridge, name)
    return original(sock)


def _send(original: Hook, sock: socket.socket, *args: Any, **options: Any) -> Any:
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


SOCKETS: Final = PatchSet(
    {
        "socket: getaddrinfo": in_pods(_getaddrinfo),
        "socket: gethostbyname": in_pods(_gethostbyname),
        "socket: gethostbyname_ex": in_pods(_gethostbyname_ex),
        "socket: gethostbyaddr": in_pods(_gethostbyaddr),
        "socket: gethostname": in_pods(lambda instance, _: instance.pod),
        "socket.socket: connect": _connect,
        "socket.socket: connect_ex": _connect_ex,
        "socket.socket: _real_close": _close,
        "socket.socket: getsockname": functools.partial(_address, "sockname"),
        "socket.socket: getpeername": functools.partial(_address, "peername"),
        "socket.socket: recv recv_into recvfrom recvmsg send sendmsg shutdown": _in_virtual_time,
        "socket.socket: sendall": _sendall,
        "socket.socket: sendfile": _sendfile,
        "socket.socket: setsockopt": _setsockopt,
        "socket.socket: send sendall sendmsg sendfile": _send,
        "ssl.SSLSocket: read write send do_handshake unwrap": _in_virtual_time,
        "ssl.SSLSocket: send write": _send,
    },
    prepare=BRIDGES.clear,  # of sockets that outlived the previous hooks
)
