"""Classifies the socket options of served code, and rejects those that are not emulated."""

from __future__ import annotations

import _socket
import socket
import struct
import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.net.aio.socket_options import SocketOptions
from podwire.emulator.net.stack.sock.settings import INITIAL_BUFFER
from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.testing.instances.instance import Instance

Option = tuple[int, int]

# The prefix of the names of each level's options.
PREFIXES: Final = {
    socket.SOL_SOCKET: "SO_",
    socket.IPPROTO_TCP: "TCP_",
    socket.IPPROTO_IP: "IP_",
    socket.IPPROTO_IPV6: "IPV6_",
}
TIMEVAL: Final = struct.Struct("ll")
INT_BYTES: Final = 4
LINGER_VALUE: Final = struct.Struct("ii")

LINGER: Final = (socket.SOL_SOCKET, socket.SO_LINGER)
SNDBUF: Final = (socket.SOL_SOCKET, socket.SO_SNDBUF)
RCVBUF: Final = (socket.SOL_SOCKET, socket.SO_RCVBUF)
NODELAY: Final = (socket.IPPROTO_TCP, socket.TCP_NODELAY)
USER_TIMEOUT: Final = (socket.IPPROTO_TCP, getattr(socket, "TCP_USER_TIMEOUT", 18))
# macOS calls it TCP_KEEPALIVE, and Python in a browser has no name for it.
KEEPIDLE: Final[int] = getattr(socket, "TCP_KEEPIDLE", getattr(socket, "TCP_KEEPALIVE", 4))
# The switch, the idle time, the interval and the number of probes.
KEEPALIVE: Final = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE),
    *((socket.IPPROTO_TCP, each) for each in (KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT)),
)
# The values that Linux accepts.
RANGES: Final[dict[Option, range]] = {
    USER_TIMEOUT: range(2**31),
    (socket.IPPROTO_TCP, KEEPIDLE): range(1, 32768),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL): range(1, 32768),
    (socket.IPPROTO_TCP, socket.TCP_KEEPCNT): range(1, 128),
}
# Linux's SOCK_MIN_SNDBUF and SOCK_MIN_RCVBUF, and its net.core.wmem_max and rmem_max.
MIN_BUFFERS: Final = {SNDBUF: 4608, RCVBUF: 2304}
MAX_BUFFER: Final = 4 * 1024 * 1024
# What an option reads as until it is set, if that is not 0.  The pod's sysctls do not change it.
DEFAULTS: Final[dict[Option, int]] = {
    SNDBUF: INITIAL_BUFFER,
    RCVBUF: INITIAL_BUFFER,
    (socket.IPPROTO_TCP, KEEPIDLE): 7200,
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL): 75,
    (socket.IPPROTO_TCP, socket.TCP_KEEPCNT): 9,
}


def _options(*names: str) -> frozenset[Option]:
    """Return the options with these names that the host has."""
    found = set()
    for level, prefix in PREFIXES.items():
        for name in names:
            if name.startswith(prefix) and hasattr(socket, name):
                found.add((level, getattr(socket, name)))
    return frozenset(found)


# The descriptor of a plain socket stores these, and in real time also implements them.
TIMEOUTS: Final = _options("SO_RCVTIMEO", "SO_SNDTIMEO")
EMULATED: Final = TIMEOUTS | _options(
    *("SO_LINGER", "SO_REUSEADDR", "SO_REUSEPORT", "IPV6_V6ONLY", "TCP_NODELAY"),
    *("SO_KEEPALIVE", "TCP_KEEPIDLE", "TCP_KEEPALIVE", "TCP_KEEPINTVL", "TCP_KEEPCNT"),
)
EMULATED_FOR_TCP: Final = EMULATED | {USER_TIMEOUT, SNDBUF, RCVBUF}
# These describe a connection.
STATISTICS: Final = _options("TCP_INFO", "TCP_CONNECTION_INFO", "TCP_MAXSEG")
# These only tune performance or grant a permission, so a program works the same without them.
HINTS: Final = _options(
    *("SO_SNDBUF", "SO_RCVBUF", "SO_PRIORITY", "SO_BROADCAST", "SO_NOSIGPIPE", "IP_TOS"),
    *("IPV6_TCLASS", "TCP_CORK", "TCP_NOPUSH", "TCP_QUICKACK", "TCP_NOTSENT_LOWAT"),
    *("TCP_DEFER_ACCEPT", "TCP_FASTOPEN", "TCP_CONGESTION"),
)


def option_name(level: int, option: int) -> str:
    """Return the name of an option in the ``socket`` module, or else its numbers."""
    if level in PREFIXES:
        for name, value in vars(socket).items():
            if name.startswith(PREFIXES[level]) and value == option:
                return name
    return f"{option} of level {level}"


def normalized(value: Any) -> Any:
    """Return a value as ``getsockopt`` would; an integer may be given as its bytes."""
    if value is None or isinstance(value, int):
        return int(value or 0)
    data = bytes(value)
    return int.from_bytes(data, sys.byteorder, signed=True) if len(data) == INT_BYTES else data


def in_format(value: int | bytes, size: int = 0) -> int | bytes:
    """Return a stored value as ``getsockopt`` does: as an integer, or as ``size`` bytes at most."""
    if isinstance(value, bytes):
        return value[:size] if size else int.from_bytes(value[:INT_BYTES], sys.byteorder)
    if not size:
        return value
    return value.to_bytes(INT_BYTES, sys.byteorder, signed=True)[:size] if value else bytes(size)


def check_range(option: Option, value: Any) -> None:
    """Raise EINVAL for a value that Linux rejects, such as a keepalive interval of 0."""
    if option == LINGER:
        given = normalized(value)
        is_invalid = isinstance(given, int) or len(given) < LINGER_VALUE.size
    else:
        is_invalid = option in RANGES and in_format(normalized(value)) not in RANGES[option]
    if is_invalid:
        raise linux.error(linux.EINVAL)


def stored_value(values: Mapping[Option, Any], option: Option) -> Any:
    """Return the value of an option, or 0; Linux limits and doubles the size of a buffer."""
    if option in MIN_BUFFERS and option in values:
        return max(2 * min(int(in_format(values[option])), MAX_BUFFER), MIN_BUFFERS[option])
    return values.get(option, 0)


def visible_value(values: Mapping[Option, Any], option: Option) -> Any:
    """Return the value that ``getsockopt`` reports."""
    if option not in values:
        return DEFAULTS.get(option, 0)
    return stored_value(values, option)


def socket_options(values: Mapping[Option, Any]) -> SocketOptions:
    """Translate the values that were set on a TCP socket for the pod's kernel."""

    def number(option: Option) -> int:
        return max(0, int(in_format(stored_value(values, option))))

    keepalive, idle_s, interval_s, probes = map(number, KEEPALIVE)
    packed = bytes(in_format(values.get(LINGER, 0), LINGER_VALUE.size))
    linger, linger_s = LINGER_VALUE.unpack(packed) if len(packed) == LINGER_VALUE.size else (0, 0)
    return SocketOptions(
        keepalive=bool(keepalive),
        keepalive_idle_s=idle_s,
        keepalive_interval_s=interval_s,
        keepalive_probes=probes,
        user_timeout_s=number(USER_TIMEOUT) / 1000,
        send_buffer=number(SNDBUF),
        receive_buffer=number(RCVBUF),
        nagle=not number(NODELAY),
        linger=bool(linger),
        linger_s=linger_s & 0xFFFFFFFF,  # Linux reads it as unsigned
    )


def is_unsupported(level: int, option: int, value: Any, kind: int = socket.SOCK_STREAM) -> bool:
    """Return whether a setting would lack its effect on this kind of socket; 0 is the default."""
    emulated = EMULATED_FOR_TCP if kind == socket.SOCK_STREAM else EMULATED
    key = level, option
    return key not in emulated and key not in HINTS and normalized(value) != 0


def check_readable(instance: Instance, level: int, option: int) -> None:
    """Raise UsageError for an option whose value is not known."""
    if (level, option) in STATISTICS:
        raise _rejected(instance, level, option)


def check_setting(instance: Instance, level: int, option: int, value: Any, kind: int) -> None:
    """Raise UsageError for a setting that would lack its effect."""
    if is_unsupported(level, option, value, kind):
        raise _rejected(instance, level, option)


def _rejected(instance: Instance, level: int, option: int) -> Exception:
    what = f"the socket option {option_name(level, option)}, which is not emulated"
    return rejected(instance, what, "")


def kernel_timeout_s(sock: socket.socket, option: int) -> float | None:
    """Return SO_RCVTIMEO or SO_SNDTIMEO, or None if the socket's calls wait without a limit."""
    value = _socket.socket.getsockopt(sock, socket.SOL_SOCKET, option, TIMEVAL.size)
    seconds, microseconds = TIMEVAL.unpack(value)
    return float(seconds + microseconds / 1e6) or None
