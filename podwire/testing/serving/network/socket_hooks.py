"""The functions of the socket module, which use the pod when served code calls them."""

from __future__ import annotations

import functools
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.instance import CURRENT, in_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.default_resolvers import check_default_resolver
from podwire.testing.serving.network import blocking_sockets
from podwire.testing.serving.network import options as socket_options
from podwire.testing.serving.network.entrances import check_entrance, is_cluster_request
from podwire.testing.serving.network.errors import crossed
from podwire.testing.serving.network.guard import is_internet
from podwire.testing.serving.network.plain_sockets import (
    EARLY_OPTIONS,
    PLAIN_SOCKETS,
    own_socket,
    plain_socket,
)
from podwire.testing.serving.network.pod import (
    PROTOCOLS,
    address_infos,
    host_text,
    lookup_name,
    unnamed_addresses,
)
from podwire.testing.serving.network.unhooked import check_closing_listener

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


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
    if instance is None or not is_internet(sock) or sock.type not in PROTOCOLS:
        return None
    return None if is_cluster_request(address) and plain_socket(sock) is None else instance


def _bind(instance: Instance, original: Hook, sock: socket.socket, address: Any) -> None:
    if is_internet(sock) and sock.type in PROTOCOLS and isinstance(address, tuple):
        own_socket(instance, sock).bind(sock, address)
    else:
        original(sock, address)


def _listen(instance: Instance, original: Hook, sock: socket.socket, *backlog: int) -> None:
    if is_internet(sock):
        own_socket(instance, sock).listen(sock, *backlog)
    else:
        original(sock, *backlog)


def _accept(instance: Instance, original: Hook, sock: socket.socket) -> Any:
    return own_socket(instance, sock).accept(sock) if is_internet(sock) else original(sock)


def _connect(original: Hook, sock: socket.socket, address: Any) -> None:
    if (instance := _dialing_pod(sock, address)) is None:
        original(sock, address)
        return
    try:
        check_entrance(instance, address)
        check_default_resolver(instance)
        own_socket(instance, sock).connect(sock, address)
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
        return linux.host_errno(linux.errno_of(error) or linux.EAGAIN)  # a timeout has no number
    return 0


def _close(original: Hook, sock: socket.socket, *args: Any) -> None:
    plain = plain_socket(sock)
    original(sock, *args)
    if plain is not None:
        if plain.server is not None:
            check_closing_listener(plain.instance)
        plain.check_closed()
        plain.linger()


def _call(original: Hook, sock: socket.socket, *args: Any, **options: Any) -> Any:
    if (plain := plain_socket(sock)) is None:
        return original(sock, *args, **options)
    return plain.call(functools.partial(original, **options), sock, *args)


def _sendall(original: Hook, sock: socket.socket, data: Any, *flags: int) -> None:
    if plain_socket(sock) is None:
        original(sock, data, *flags)
        return
    rest = memoryview(data).cast("B")
    while rest:
        rest = rest[sock.send(rest, *flags) :]


def _sendfile(original: Hook, sock: Any, *args: Any, **options: Any) -> Any:
    if plain_socket(sock) is None:
        return original(sock, *args, **options)
    return sock._sendfile_use_send(*args, **options)


def _setsockopt(original: Hook, sock: socket.socket, level: int, option: int, *value: Any) -> None:
    plain = plain_socket(sock)
    instance = CURRENT.get() if plain is None else plain.instance
    key = level, option
    if instance is None or not is_internet(sock) or not value or key in socket_options.TIMEOUTS:
        original(sock, level, option, *value)
        return
    socket_options.check_setting(instance, level, option, value[0], sock.type)
    if plain is not None:
        socket_options.check_range(key, value[0])
        plain.set_option(sock, level, option, socket_options.normalized(value[0]))
    else:
        original(sock, level, option, *value)
        EARLY_OPTIONS.setdefault(sock, {})[key] = socket_options.normalized(value[0])


def _getsockopt(original: Hook, sock: socket.socket, level: int, option: int, *size: int) -> Any:
    if (plain := plain_socket(sock)) is None:
        return original(sock, level, option, *size)
    if (level, option) == (socket.SOL_SOCKET, socket.SO_ERROR):
        if (error := plain.take_error()) is None:
            return 0
        number = 0 if isinstance(error, socket.gaierror) else linux.errno_of(error)
        return linux.host_errno(number or linux.EHOSTUNREACH)  # as for a name that has no address
    if (level, option) not in plain.options and level == socket.SOL_SOCKET:
        return original(sock, level, option, *size)
    socket_options.check_readable(plain.instance, level, option)
    value = socket_options.visible_value(plain.options, (level, option))
    return socket_options.in_format(value, *size)


def _getsockname(original: Hook, sock: socket.socket) -> Any:
    return original(sock) if (plain := plain_socket(sock)) is None else plain.sockname


def _getpeername(original: Hook, sock: socket.socket) -> Any:
    if (plain := plain_socket(sock)) is None:
        return original(sock)
    if plain.peername is None or not plain.pair.is_open:
        raise linux.error(linux.ENOTCONN)
    return plain.peername


def _send(original: Hook, sock: socket.socket, *args: Any, **options: Any) -> Any:
    if is_foreign(sock):
        if (user := CURRENT.get()) is not None and _owner(sock) is None:
            check_entrance(user, sock.getpeername())
        raise crossed(_owner(sock), CURRENT.get())
    return original(sock, *args, **options)


def is_foreign(sock: object) -> bool:
    """Whether the calling code may not send on a socket: another pod or the test connected it."""
    user = CURRENT.get()
    if (user is None and not PLAIN_SOCKETS) or not isinstance(sock, socket.socket):
        return False
    if (owner := _owner(sock)) is not None:
        return owner is not user
    return user is not None and is_internet(sock) and _reaches_host(sock)


def _owner(sock: socket.socket) -> Instance | None:
    plain = plain_socket(sock)
    return None if plain is None else plain.instance


def _reaches_host(sock: socket.socket) -> bool:
    try:
        return not is_cluster_request(sock.getpeername())
    except OSError:  # not connected: sending fails, or the audit hook sees its address
        return False


SOCKETS: Final = PatchSet(
    {
        "socket: getaddrinfo": in_pods(_getaddrinfo),
        "socket: gethostbyname": in_pods(_gethostbyname),
        "socket: gethostbyname_ex": in_pods(_gethostbyname_ex),
        "socket: gethostbyaddr": in_pods(_gethostbyaddr),
        "socket: gethostname": in_pods(lambda instance, _: instance.pod),
        "socket.socket: bind": in_pods(_bind),
        "socket.socket: listen": in_pods(_listen),
        "socket.socket: accept": in_pods(_accept),
        "socket.socket: connect": _connect,
        "socket.socket: connect_ex": _connect_ex,
        "socket.socket: _real_close": _close,
        "socket.socket: getsockname": _getsockname,
        "socket.socket: getpeername": _getpeername,
        "socket.socket: recv recv_into recvfrom recvfrom_into recvmsg": _call,
        "socket.socket: send sendmsg shutdown": _call,
        "socket.socket: sendall": _sendall,
        "socket.socket: sendfile": _sendfile,
        "socket.socket: setsockopt": _setsockopt,
        "socket.socket: getsockopt": _getsockopt,
        "socket.socket: send sendall sendmsg sendfile": _send,
        "ssl.SSLSocket: read write send do_handshake unwrap": _call,
        "ssl.SSLSocket: send write": _send,
    },
)
