"""The errors that sockets report for ICMP messages, routes and dropped packets."""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX, V6, needs_scope
from podwire.emulator.net.stack.packet import DropReason

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Drop
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace

# What sendto(2) and connect(2) make of a drop (net/ipv4/fib_semantics.c fib_props for routes).
_SEND_ERRORS: Final = {
    DropReason.NO_ROUTE: (errno.ENETUNREACH, "Network is unreachable"),
    DropReason.BLACKHOLE: (errno.EINVAL, "Invalid argument"),
    DropReason.UNREACHABLE: (errno.EHOSTUNREACH, "No route to host"),
    DropReason.PROHIBITED: (errno.EACCES, "Permission denied"),
    DropReason.TOO_BIG: (errno.EMSGSIZE, "Message too long"),
    DropReason.NETFILTER_DROP: (errno.EPERM, "Operation not permitted"),
    DropReason.NETFILTER_REJECT: (errno.EPERM, "Operation not permitted"),
}
# By the code of "destination unreachable" (icmp_err_convert and icmpv6_err_convert of Linux).
_UNREACHABLE: Final = (
    *(errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ENOPROTOOPT, errno.ECONNREFUSED),
    *(errno.EMSGSIZE, errno.EOPNOTSUPP, errno.ENETUNREACH, errno.EHOSTDOWN),
    *(getattr(errno, "ENONET", 64), errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ENETUNREACH),
)
_UNREACHABLE6: Final = (
    *(errno.ENETUNREACH, errno.EACCES, errno.EHOSTUNREACH, errno.EHOSTUNREACH),
    *(errno.ECONNREFUSED, errno.EACCES, errno.EACCES),
)
# By IP version and ICMP type: the errors of its first codes, and the error of all others.
_ICMP_ERRORS: Final[dict[tuple[int, int], tuple[tuple[int, ...], int]]] = {
    (4, 3): (_UNREACHABLE, errno.EHOSTUNREACH),
    (4, 11): ((), errno.EHOSTUNREACH),
    (4, 12): ((), errno.EPROTO),
    (6, 1): (_UNREACHABLE6, errno.EPROTO),
    (6, 2): ((), errno.EMSGSIZE),
    (6, 3): ((), errno.EHOSTUNREACH),
    (6, 4): ((), errno.EPROTO),
}


class PacketTooLongError(OSError):
    """EMSGSIZE for a request that may not be fragmented; ``mtu`` is the route's."""

    def __init__(self, mtu: int) -> None:
        super().__init__(errno.EMSGSIZE, "Message too long")
        self.mtu = mtu


def icmp_errno(icmp_type: int, code: int, version: int = 4) -> int:
    """Return Linux's errno for an ICMP error; 0 for types that are none."""
    by_code, other = _ICMP_ERRORS.get((version, icmp_type), ((), 0))
    return by_code[code] if code < len(by_code) else other


def raise_drop(drop: Drop | None) -> None:
    """Raise the OSError that sendto(2) gives for a dropped packet; most drops give none."""
    if drop is not None and drop.reason in _SEND_ERRORS:
        raise OSError(*_SEND_ERRORS[drop.reason])


def source_for(ns: SocketNamespace, bound: int, dst: int, device: str) -> int:
    """Return the source address of a socket's packet to ``dst``; raises OSError without one."""
    if bound and bound != V6:
        return bound
    source = ns.source_address(dst, device)
    if source is not None:
        return source
    rejection = ns.route_rejection(dst, 0, device)
    # IPv6 selects the source address before it reports the error of a route.
    if dst > IP_MAX and (rejection is None or not ns.addrs(6)):
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")
    raise OSError(*_SEND_ERRORS[rejection or DropReason.NO_ROUTE])


def connected_source(ns: SocketNamespace, bound: int, dst: int, device: str) -> int:
    """Return the source address that connect(2) selects, or raise its OSError."""
    if dst > IP_MAX and not device and needs_scope(dst):
        raise OSError(errno.EINVAL, "Invalid argument")
    if bound and bound != V6 and (rejection := ns.route_rejection(dst, bound, device)):
        raise OSError(*_SEND_ERRORS[rejection])
    return source_for(ns, bound, dst, device)
