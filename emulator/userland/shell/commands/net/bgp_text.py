"""BGP messages as ``tcpdump -v`` (version 4.99) prints them.

That format shows the encoding: the order, flags and length of each attribute, and everything up to
an error.  So it is made from the bytes, and not from the meaning that a ``ProtocolMessage`` has.
``dumps`` is True for ``-vv``, which adds the bytes of each value.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_ip, unpack_ip
from podwire.emulator.net.wire.dissection.ipv6_text import hex_rows
from podwire.emulator.net.wire.messages import field_text
from podwire.emulator.userland.shell.commands.net import bgp_names as names

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

BGP_PORT: Final = 179
_MARKER: Final = b"\xff" * 16
_HEADER_LEN: Final = 19
_EXTENDED_LENGTH: Final = 0x10
_ADDRESS_SIZES: Final = {1: 4, 2: 16}
_TRUNCATED: Final = " [|bgp]"
_END_OF_RIB: Final = "End-of-Rib Marker (empty NLRI)"


class _Reader:
    """Consumes bytes from the front; raises WireError at their end."""

    def __init__(self, data: bytes) -> None:
        self.rest = data

    def take(self, size: int) -> bytes:
        if size > len(self.rest):
            raise WireError("truncated BGP message")
        taken, self.rest = self.rest[:size], self.rest[size:]
        return taken

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size))

    def sized(self, width: int) -> bytes:
        """Take a value that follows its length."""
        return self.take(self.number(width))

    def address(self, size: int = 4) -> str:
        return format_ip(unpack_ip(self.take(size)))

    def records(self, size: int) -> Iterator[_Reader]:
        """Split the rest into parts of one size."""
        while self.rest:
            yield _Reader(self.take(size))


def bgp_text(data: bytes, *, dumps: bool) -> str:
    """Return what follows the length of a segment, which can start and end inside a message."""
    text = ": BGP"
    while (start := data.find(_MARKER)) >= 0:
        text += _TRUNCATED if start else ""
        data = data[start:]
        if len(data) < _HEADER_LEN:
            return text + _TRUNCATED
        header = _Reader(data.removeprefix(_MARKER))
        length, kind = header.number(2), header.number(1)
        if length < _HEADER_LEN:
            return text + _TRUNCATED
        if length > len(data):
            name = names.MESSAGES.get(kind, "Unknown Message Type")
            return f"{text}\n[|BGP {name}]"
        try:
            for part in _message(kind, data[:length], dumps):
                text += part
        except WireError:
            text += _TRUNCATED
        data = data[length:]
    return text


def _named(table: Mapping[int, str], number: int, unknown: str = "Unknown") -> str:
    return f"{table.get(number, unknown)} ({number})"


def _family(value: _Reader, *, reserved: int = 0) -> str:
    afi, _, safi = value.number(2), value.take(reserved), value.number(1)
    return f"AFI {_named(names.FAMILIES, afi)}, SAFI {_named(names.SUBFAMILIES, safi)}"


def _message(kind: int, data: bytes, dumps: bool) -> Iterator[str]:
    body = _Reader(data[_HEADER_LEN:])
    name = names.MESSAGES.get(kind, "Unknown")
    yield f"\n\t{name} Message ({kind}), length: {len(data)}"
    match name:
        case "Open":
            yield from _open(body, dumps)
        case "Update":
            yield from _update(body, dumps)
        case "Notification":
            yield from _notification(body)
        case "Route Refresh":
            yield f"\n\t  {_family(body, reserved=1)}"
            yield hex_rows(data, "\t  ") if dumps else ""
        case "Unknown":
            yield f"\n\t  no Message {kind} decoder" + hex_rows(data, "\t  ")


def _open(body: _Reader, dumps: bool) -> Iterator[str]:
    version, asn, hold_s = body.number(1), body.number(2), body.number(2)
    yield f"\n\t  Version {version}, my AS {asn}, Holdtime {hold_s}s, ID {body.address()}"
    options = _Reader(body.sized(1))
    yield f"\n\t  Optional parameters, length: {len(options.rest)}"
    while options.rest:
        kind, option = options.number(1), _Reader(options.sized(1))
        yield f"\n\t    Option {_named(names.OPTIONS, kind)}, length: {len(option.rest)}"
        if names.OPTIONS.get(kind) != "Capabilities Advertisement":
            yield f"\n\t      no decoder for option {kind}"
            continue
        while option.rest:
            yield from _capability(option.number(1), option.sized(1), dumps)


def _capability(code: int, data: bytes, dumps: bool) -> Iterator[str]:
    yield f"\n\t      {_named(names.CAPABILITIES, code)}, length: {len(data)}"
    value = _Reader(data)
    match names.CAPABILITIES.get(code):
        case "Multiprotocol Extensions":
            yield f"\n\t\t{_family(value, reserved=1)}"
        case "Graceful Restart":
            word = value.number(2)
            flags = "R" if word & 0x8000 else "none"
            yield f"\n\t\tRestart Flags: [{flags}], Restart Time {word & 0xFFF}s"
            while value.rest:
                yield f"\n\t\t  {_family(value)}, Forwarding state preserved: "
                yield "yes" if value.number(1) & 0x80 else "no"
        case "32-Bit AS Number":
            yield f"\n\t\t 4 Byte AS {value.number(4)}"
        case "Multiple Paths":
            while value.rest:
                yield f"\n\t\t{_family(value)}, Send/Receive: "
                yield names.DIRECTIONS.get(value.number(1), "Bogus")
        case "Route Refresh" | "Long-lived Graceful Restart":
            pass
        case _:
            yield f"\n\t\tno decoder for Capability {code}"
            dumps = True
    yield hex_rows(data, "\t\t") if dumps else ""


def _notification(body: _Reader) -> Iterator[str]:
    code, subcode = body.number(1), body.number(1)
    yield f", {_named(names.ERRORS, code, 'Unknown Error')}"
    if code not in names.SUBCODES:
        return
    lacks_comma = names.ERRORS[code] in ("Finite State Machine Error", "Capability Message Error")
    yield f"{'' if lacks_comma else ','} subcode {_named(names.SUBCODES[code], subcode)}"
    match names.SUBCODES[code].get(subcode):
        case "Maximum Number of Prefixes Reached" if body.rest:
            yield f", {_family(body)}, Max Prefixes: {body.number(4)}"
        case "Administrative Shutdown" | "Administrative Reset" if body.rest:
            reason = body.sized(1)
            text = field_text(reason.decode(errors="replace"))
            yield f', Shutdown Communication (length: {len(reason)}): "{text}"'


def _update(body: _Reader, dumps: bool) -> Iterator[str]:
    if withdrawn := body.sized(2):
        yield "\n\t  Withdrawn routes:"
        yield from (f"\n\t    {each}" for each in _routes(withdrawn, 4))
    attributes = _Reader(body.sized(2))
    if not attributes.rest and not body.rest:
        # tcpdump also prints this after withdrawn routes, although that is no such marker.
        yield f"\n\t  {_END_OF_RIB}"
    while attributes.rest:
        flags, code = attributes.number(1), attributes.number(1)
        data = attributes.sized(2 if flags & _EXTENDED_LENGTH else 1)
        letters = "".join(letter for bit, letter in names.ATTRIBUTE_FLAGS.items() if flags & bit)
        yield f"\n\t  {_named(names.ATTRIBUTES, code, 'Unknown Attribute')}, length: {len(data)}"
        yield f", Flags [{letters}]: "
        yield from _attribute(code, data, dumps)
    if body.rest:
        yield "\n\t  Updated routes:"
        yield from (f"\n\t    {each}" for each in _routes(body.rest, 4))


def _attribute(code: int, data: bytes, dumps: bool) -> Iterator[str]:
    value = _Reader(data)
    match names.ATTRIBUTES.get(code):
        case "Origin":
            yield names.ORIGINS.get(value.number(1), "Unknown Origin Typecode")
        case "AS Path":
            # The size of AS numbers was negotiated, perhaps before the capture began.
            try:
                yield _path(data, 2)
            except WireError:
                yield _path(data, 4)
        case "AS4 Path":
            yield _path(data, 4)
        case "Next Hop" | "Originator ID" | "Cluster List":
            yield ", ".join(each.address() for each in value.records(4))
        case "Multi Exit Discriminator" | "Local Preference":
            yield str(value.number(4))
        case "Atomic Aggregate":
            pass
        case "Aggregator" | "AS4 Aggregator":
            yield f" AS #{value.number(2 if len(data) == 6 else 4)}, origin {value.address()}"
        case "Community":
            yield "".join(_community(each.number(4)) for each in value.records(4)).rstrip(", ")
        case "Large Community":
            triples = (
                ":".join(str(each.number(4)) for _ in range(3)) for each in value.records(12)
            )
            yield f"\n\t    {', '.join(triples)}"
            dumps = False
        case "Multi-Protocol Reach NLRI":
            yield from _multiprotocol(value, has_next_hop=True)
        case "Multi-Protocol Unreach NLRI":
            yield from _multiprotocol(value, has_next_hop=False)
        case _:
            yield f"\n\t    no Attribute {code} decoder"
            dumps = True
    yield hex_rows(data, "\t    ") if dumps else ""


def _community(number: int) -> str:
    name = names.COMMUNITIES.get(number)
    return f" {name}" if name else f"{number >> 16}:{number & 0xFFFF}, "


def _path(data: bytes, asn_size: int) -> str:
    text, value = "", _Reader(data)
    while value.rest:
        kind, count = value.number(1), value.number(1)
        if kind not in names.PATH_BRACKETS:
            raise WireError(f"AS path segment of type {kind}")
        opening, closing = names.PATH_BRACKETS[kind]
        text += opening + "".join(f"{value.number(asn_size)} " for _ in range(count)) + closing
    return text or "empty"


def _multiprotocol(value: _Reader, *, has_next_hop: bool) -> Iterator[str]:
    afi, safi = value.number(2), value.number(1)
    yield f"\n\t    AFI: {_named(names.FAMILIES, afi)}, SAFI: {_named(names.SUBFAMILIES, safi)}"
    if afi not in _ADDRESS_SIZES or safi not in names.SUBFAMILIES:
        yield f"\n\t    no AFI {afi} / SAFI {safi} decoder"
        return
    if has_next_hop:
        hops, _ = value.sized(1), value.take(1)
        size = 4 if len(hops) == 4 else 16
        addresses = ", ".join(each.address(size) for each in _Reader(hops).records(size))
        yield f"\n\t    nexthop: {addresses}, nh-length: {len(hops)}, no SNPA"
    elif not value.rest:
        yield f"\n\t      {_END_OF_RIB}"
    yield from (f"\n\t      {each}" for each in _routes(value.rest, _ADDRESS_SIZES[afi]))


def _routes(data: bytes, address_size: int) -> list[str]:
    """Format prefixes that may have the path identifiers of ADD-PATH.

    Read as prefixes, the leading zeros of an identifier are repeated default routes.
    """
    with contextlib.suppress(WireError):
        routes = list(_prefixes(data, address_size, has_ids=False))
        if sum(each.endswith("/0") for each in routes) <= 1:
            return routes
    return list(_prefixes(data, address_size, has_ids=True))


def _prefixes(data: bytes, address_size: int, *, has_ids: bool) -> Iterator[str]:
    value = _Reader(data)
    while value.rest:
        path = f"   Path Id: {value.number(4)}" if has_ids else ""
        bits = value.number(1)
        if bits > address_size * 8:
            raise WireError(f"prefix length {bits}")
        address = value.take((bits + 7) // 8).ljust(address_size, b"\0")
        yield f"{format_ip(unpack_ip(address))}/{bits}{path}"
