"""The members of an IP set, as tuples of numbers and as text.

A dimension is an address (one number), a network (network, length) or a port (protocol, port; in a
bitmap the port alone).
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.stack.netfilter.iptables.lexer import SERVICES, WIDTHS, parse_host
from podwire.emulator.net.stack.netfilter.matches.icmp import IcmpMatch
from podwire.emulator.net.stack.netfilter.registry import extensions_of
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

IP, NET, PORT = "ip", "net", "port"
Member = tuple[int, ...]
# Members that one range may have.
MAX_RANGE: Final = 65536

PROTOCOLS: Final = {
    "tcp": TCP, "udp": UDP, "sctp": 132, "udplite": 136, "icmp": ICMP, "icmpv6": ICMPV6,
    "ipv6-icmp": ICMPV6,
}  # fmt: skip
# ipset's name of each IP version.
FAMILY_NAMES: Final = {4: "inet", 6: "inet6"}
_PROTOCOL_NAMES: Final = {number: name for name, number in PROTOCOLS.items()}
_SERVICE_PORTS: Final = {name: port for port, name in SERVICES.items()}
_ICMP_VERSIONS: Final = {ICMP: 4, ICMPV6: 6}


def _icmp_match(proto: int) -> type[IcmpMatch]:
    match = extensions_of(_ICMP_VERSIONS[proto]).protocol_matches[proto]
    assert issubclass(match, IcmpMatch)
    return match


@functools.cache
def _icmp_codes(proto: int) -> dict[int, str]:
    """Return the exact name of each type and code, else that of the type for code 0."""
    names = _icmp_match(proto).names
    return {
        **{n << 8: name for name, (n, low, high) in reversed(names.items()) if low != high},
        **{n << 8 | low: name for name, (n, low, high) in names.items() if low == high},
    }


def parse_members(kind: str, dimensions: tuple[str, ...], text: str, version: int) -> list[Member]:
    """Parse a member or a range of them for a kind of set; UsageError with ipset's text."""
    if dimensions == (PORT,):
        low, high = _port_range(text.removeprefix("tcp:").removeprefix("udp:"))
        return [(port,) for port in range(low, high + 1)]
    parts = text.split(",")
    if len(parts) < len(dimensions):
        raise UsageError(f"Syntax error: Second element is missing from {text}.")
    if len(parts) > len(dimensions):
        raise UsageError(
            f"Syntax error: Elem separator in {text}, but settype {kind} supports none."
        )
    heads: list[Member]
    if dimensions[0] == IP:
        heads = [(address,) for address in _addresses(parts[0], version)]
    else:
        heads = list(_networks(parts[0], version))
    if len(dimensions) == 1:
        return heads
    ports = list(_ports(parts[1], version))
    if len(heads) * len(ports) > MAX_RANGE:
        raise UsageError(f"{text} is {len(heads) * len(ports)} elements, at most {MAX_RANGE} fit")
    return [(*head, *port) for head in heads for port in ports]


def _parse_ip(text: str, version: int = 4) -> int:
    try:
        return parse_host(text, version)
    except UsageError:
        raise UsageError(
            f"Syntax error: cannot parse {text}: resolving to IPv{version} address failed"
        ) from None


def _addresses(text: str, version: int) -> Iterable[int]:
    """One address, or in IPv4 also ``A-B`` or a whole network."""
    first_text, dash, last_text = text.partition("-")
    if version == 6 and (dash or "/" in text.removesuffix("/128")):
        raise UsageError(f"Syntax error: plain IP address must be supplied: {text}")
    if dash:
        first, last = _parse_ip(first_text), _parse_ip(last_text)
    else:
        network, length = _cidr(text, version)
        first, last = network, network + (1 << WIDTHS[version] - length) - 1
    if last < first or last - first >= MAX_RANGE:
        raise UsageError("The range is too large or its ends are in the wrong order")
    return range(first, last + 1)


def _is_number(text: str) -> bool:
    """True for decimal digits; ``isdigit`` alone also takes those int() cannot read."""
    return text.isascii() and text.isdigit()


def _cidr(text: str, version: int) -> tuple[int, int]:
    address, slash, length_text = text.partition("/")
    ip, width = _parse_ip(address, version), WIDTHS[version]
    if not slash:
        return ip, width
    if not _is_number(length_text) or int(length_text) > width:
        raise UsageError(
            f"Syntax error: '{length_text}' is out of range 0-{width}"
            if _is_number(length_text)
            else f"Syntax error: '{length_text}' is invalid as number"
        )
    return Prefix.of(ip, int(length_text))


def _networks(text: str, version: int) -> Iterator[Member]:
    """One network, or in IPv4 also the networks that make up ``A-B``."""
    first_text, dash, last_text = text.partition("-")
    if not dash:
        network, length = _cidr(text, version)
        if length == 0:
            raise UsageError("The value of the CIDR parameter of the IP address is invalid")
        yield network, length
        return
    if version == 6:
        raise UsageError(f"Syntax error: IP address or IP/cidr must be specified: {text}")
    first, last = _parse_ip(first_text), _parse_ip(last_text)
    if last < first:
        raise UsageError("The range is too large or its ends are in the wrong order")
    while first <= last:
        # ip_set_range_to_cidr: the largest network that starts here and does not go too far.
        size = min(first & -first or 1 << 31, 1 << (last - first + 1).bit_length() - 1)
        yield first, 33 - size.bit_length()
        first += size


def _ports(text: str, version: int) -> Iterator[Member]:
    """``[proto:]port[-port]`` or ``icmp:type/code``."""
    name, colon, rest = text.partition(":")
    if not colon:
        name, rest = "tcp", text
    proto = PROTOCOLS.get(name.lower())
    if proto is None:
        raise UsageError(f"Syntax error: cannot parse '{name}' as a protocol")
    if proto in _ICMP_VERSIONS:
        if _ICMP_VERSIONS[proto] != version:
            title, family = _icmp_match(proto).title, FAMILY_NAMES[_ICMP_VERSIONS[proto]]
            raise UsageError(
                f"Syntax error: Protocol {title} can be used with family {family} only"
            )
        yield proto, _icmp(rest, _icmp_match(proto))
        return
    low, high = _port_range(rest)
    for port in range(low, high + 1):
        yield proto, port


def _icmp(text: str, match: type[IcmpMatch]) -> int:
    if text in match.names:
        number, code, _ = match.names[text]
        return number << 8 | code
    kind, _, code_text = text.partition("/")
    if not _is_number(kind) or not _is_number(code_text or "0"):
        raise UsageError(f"Cannot parse {text} as an {match.title} type/code.")
    return (int(kind) & 0xFF) << 8 | int(code_text or 0) & 0xFF


def _port_range(text: str) -> tuple[int, int]:
    first, dash, last = text.partition("-")
    low = _port(first)
    high = _port(last) if dash else low
    return (low, high) if low <= high else (high, low)


def _port(text: str) -> int:
    if text in _SERVICE_PORTS:
        return _SERVICE_PORTS[text]
    if not _is_number(text):
        raise UsageError(f"Syntax error: '{text}' is invalid as number")
    if int(text) > 65535:
        raise UsageError(f"Syntax error: '{text}' is out of range 0-65535")
    return int(text)


def format_member(dimensions: tuple[str, ...], member: Member) -> str:
    """A member as ``ipset list`` prints it."""
    if dimensions == (PORT,):
        return str(member[0])
    if dimensions[0] == NET:
        network, length, *rest = member
        head = format_ip(network) + (
            "" if length == Prefix.single(network).length else f"/{length}"
        )
    else:
        head, rest = format_ip(member[0]), list(member[1:])
    if not rest:
        return head
    proto, port = rest
    if proto in _ICMP_VERSIONS:
        shown = _icmp_codes(proto).get(port, f"{port >> 8}/{port & 0xFF}")
        return f"{head},{_PROTOCOL_NAMES[proto]}:{shown}"
    return f"{head},{_PROTOCOL_NAMES[proto]}:{port}"
