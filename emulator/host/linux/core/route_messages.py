"""Parses the routes and rules that real programs add, and names what cannot be imported."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.linux.core.route_copies import COPY_PROTOCOL
from podwire.emulator.net.addr import V6, Prefix, unpack_ip
from podwire.emulator.net.stack.ip.fib import NextHop, Route, RouteType, protocol_name

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

# linux/socket.h: the unspecified address of AF_INET and of AF_INET6.
_ANY_ADDRESS: Final = {2: 0, 10: V6}
# linux/rtnetlink.h
_KERNEL_PROTOCOL: Final = 2
_MAIN_TABLE, _LOCAL_TABLE = 254, 255
_DST, _OIF, _GATEWAY, _PRIORITY, _PREFSRC, _METRICS, _MULTIPATH = 1, 4, 5, 6, 7, 8, 9
_TABLE, _VIA, _ENCAP = 15, 18, 22
_METRIC_MTU: Final = 2
_DEAD, _ONLINK, _CLONED = 1, 4, 0x200
_LOCAL_TYPE: Final = 2
_TYPES: Final = {
    1: RouteType.UNICAST,
    6: RouteType.BLACKHOLE,
    7: RouteType.UNREACHABLE,
    8: RouteType.PROHIBIT,
}
# linux/fib_rules.h
_RULE_PRIORITY, _RULE_PROTOCOL = 6, 21

# The headers of routes and of rules have the same layout.
_HEADER: Final = struct.Struct("=BBBBBBBBI")
_ATTRIBUTE: Final = struct.Struct("=HH")
_NEXT_HOP: Final = struct.Struct("=HBBi")

_NOT_BY_PROGRAMS: Final = (_KERNEL_PROTOCOL, COPY_PROTOCOL)
_USE_EXEC: Final = "use 'podwire exec' to add it"


class Omission(NamedTuple):
    """A route or rule that does not reach the emulated kernel, or only in part."""

    subject: str
    # The same for all subjects that have this problem; it includes the remedy.
    cause: str


class ParsedRoute(NamedTuple):
    """The route to install, if any, and what is lost."""

    route: Route | None = None
    omission: Omission | None = None


class _Header(NamedTuple):
    family: int
    dst_length: int
    src_length: int
    tos: int
    # Only for numbers up to 255; the attribute has all.
    table: int
    protocol: int
    scope: int
    kind: int
    flags: int


def parse_route(body: bytes, names: Mapping[int, str]) -> ParsedRoute:
    """Parse an RTM_NEWROUTE message; the result is empty unless a program added the route.

    ``names`` are the devices by index.
    """
    header = _Header._make(_HEADER.unpack_from(body))
    if not _is_from_program(header):
        return ParsedRoute()
    found = dict(_attributes(body[_HEADER.size :]))
    dst = Prefix(_address(found, _DST) or _ANY_ADDRESS[header.family], header.dst_length)
    if cause := _why_not_imported(header, found):
        return ParsedRoute(None, Omission(f"route to {dst}", cause))

    metric, protocol = _number(found, _PRIORITY), protocol_name(header.protocol)
    if _TYPES[header.kind] is not RouteType.UNICAST:
        return ParsedRoute(Route(dst, metric=metric, protocol=protocol, type=_TYPES[header.kind]))
    if _MULTIPATH in found:
        hops = tuple(_next_hops(found[_MULTIPATH], names))
    else:
        dev = names.get(_number(found, _OIF), "")
        hops = (NextHop(dev, _gateway(found), onlink=bool(header.flags & _ONLINK)),)
    if not hops:
        return ParsedRoute()  # All are dead, so Linux does not use it either.
    if not all(hop.dev for hop in hops):
        cause = f"is ignored: its device is not shared with the emulated kernel; {_USE_EXEC}"
        return ParsedRoute(None, Omission(f"route to {dst}", cause))

    metrics = dict(_attributes(found.get(_METRICS, b"")))
    src, mtu = _address(found, _PREFSRC), _number(metrics, _METRIC_MTU)
    if len(hops) > 1:
        route = Route(dst, src=src, metric=metric, protocol=protocol, mtu=mtu, nexthops=hops)
    else:
        hop = hops[0]
        route = Route(dst, hop.dev, hop.gateway, src, metric, protocol, onlink=hop.onlink, mtu=mtu)
    if _ENCAP in found or metrics.keys() - {_METRIC_MTU}:
        cause = "is imported without options such as advmss, lock and encap, which are not emulated"
        return ParsedRoute(route, Omission(f"route to {dst}", cause))
    return ParsedRoute(route)


def _is_from_program(header: _Header) -> bool:
    if header.family not in _ANY_ADDRESS or header.protocol in _NOT_BY_PROGRAMS:
        return False
    if header.flags & _CLONED:
        return False  # a cached redirect or path MTU
    # Older kernels do not mark their IPv6 routes in the local table as their own.
    return header.table != _LOCAL_TABLE or (header.kind == _LOCAL_TYPE and header.protocol != 0)


def _why_not_imported(header: _Header, attributes: Mapping[int, bytes]) -> str | None:
    if header.table != _MAIN_TABLE:
        table = _number(attributes, _TABLE) or header.table
        return f"in table {table} is ignored: only the main table is imported; {_USE_EXEC}"
    # Without its selector, such a route would apply to all traffic.
    if header.tos:
        return "is ignored: 'tos' is not emulated; omit it to route all traffic that way"
    if header.src_length:
        return "is ignored: 'from' is not emulated; use 'podwire exec' to add a rule instead"
    if header.kind not in _TYPES:
        return (
            f"is ignored: its type is not unicast, blackhole, unreachable or prohibit; {_USE_EXEC}"
        )
    return None


def rule_omission(body: bytes) -> Omission | None:
    """Describe the rule of an RTM_NEWRULE message, if a program added it."""
    if _Header._make(_HEADER.unpack_from(body)).family not in _ANY_ADDRESS:
        return None
    found = dict(_attributes(body[_HEADER.size :]))
    # Before Linux 4.17, rules have no protocol that would identify their origin.
    if _RULE_PROTOCOL not in found or found[_RULE_PROTOCOL][0] in _NOT_BY_PROGRAMS:
        return None
    cause = f"is ignored: rules are not imported; {_USE_EXEC}"
    return Omission(f"routing rule {_number(found, _RULE_PRIORITY)}", cause)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    at = 0
    while at + _ATTRIBUTE.size <= len(data):
        size, kind = _ATTRIBUTE.unpack_from(data, at)
        yield kind, data[at + _ATTRIBUTE.size : at + size]
        at += max(size + -size % 4, _ATTRIBUTE.size)


def _next_hops(data: bytes, names: Mapping[int, str]) -> Iterator[NextHop]:
    at = 0
    while at + _NEXT_HOP.size <= len(data):
        size, flags, weight, index = _NEXT_HOP.unpack_from(data, at)
        gateway = _gateway(dict(_attributes(data[at + _NEXT_HOP.size : at + size])))
        if not flags & _DEAD:
            yield NextHop(names.get(index, ""), gateway, weight + 1, bool(flags & _ONLINK))
        at += max(size, _NEXT_HOP.size)


def _gateway(attributes: Mapping[int, bytes]) -> int | None:
    """A gateway of the other IP version follows the two bytes of its address family."""
    return unpack_ip(attributes[_VIA][2:]) if _VIA in attributes else _address(attributes, _GATEWAY)


def _address(attributes: Mapping[int, bytes], kind: int) -> int | None:
    return unpack_ip(attributes[kind]) if kind in attributes else None


def _number(attributes: Mapping[int, bytes], kind: int) -> int:
    return int(struct.unpack("=I", attributes[kind])[0]) if kind in attributes else 0
