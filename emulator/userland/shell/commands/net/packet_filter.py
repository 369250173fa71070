"""tcpdump's filters: the commonly used subset of pcap-filter(7)."""

from __future__ import annotations

import contextlib
import operator
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.net.addr import (
    BROADCAST_MAC,
    IP_MAX,
    Prefix,
    address_or_none,
    is_multicast,
    parse_ip,
)
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire import ethernet, ipv4, ipv6, tcp
from podwire.emulator.net.wire.arp import Arp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, ETHERTYPE_IPV4, ETHERTYPE_IPV6

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    Test = Callable[["Seen"], bool]
    Value = Callable[["Seen"], int]

PROTOCOLS: Final = {
    "icmp": 1, "igmp": 2, "tcp": 6, "udp": 17, "esp": 50, "ah": 51, "vrrp": 112, "sctp": 132,
    "icmp6": 58,
}  # fmt: skip
ETHERTYPES: Final = {
    "ip": ETHERTYPE_IPV4,
    "arp": ETHERTYPE_ARP,
    "rarp": 0x8035,
    "ip6": ETHERTYPE_IPV6,
}
SERVICES: Final = {"ssh": 22, "domain": 53, "http": 80, "https": 443, "bgp": 179, "redis": 6379}
_CONSTANTS: Final = {
    "tcpflags": 13, "tcp-fin": 1, "tcp-syn": 2, "tcp-rst": 4, "tcp-push": 8, "tcp-ack": 16,
    "tcp-urg": 32, "tcp-ece": 64, "tcp-cwr": 128, "icmptype": 0, "icmpcode": 1,
    "icmp-echoreply": 0, "icmp-unreach": 3, "icmp-sourcequench": 4, "icmp-redirect": 5,
    "icmp-echo": 8, "icmp-routeradvert": 9, "icmp-routersolicit": 10, "icmp-timxceed": 11,
    "icmp-paramprob": 12, "icmp-tstamp": 13, "icmp-tstampreply": 14,
    "icmp6type": 0, "icmp6code": 1, "icmp6-destinationunreach": 1, "icmp6-packettoobig": 2,
    "icmp6-timeexceeded": 3, "icmp6-parameterproblem": 4, "icmp6-echo": 128, "icmp6-echoreply": 129,
    "icmp6-multicastlistenerquery": 130, "icmp6-multicastlistenerreportv1": 131,
    "icmp6-multicastlistenerdone": 132, "icmp6-routersolicit": 133, "icmp6-routeradvert": 134,
    "icmp6-neighborsolicit": 135, "icmp6-neighboradvert": 136, "icmp6-redirect": 137,
    "icmp6-multicastlistenerreportv2": 143,
}  # fmt: skip
_WITH_PORTS: Final = ("tcp", "udp", "sctp")
# Protocols that exist in one IP version only.
_LAYER_OF: Final = {"icmp": "ip", "igmp": "ip", "vrrp": "ip", "icmp6": "ip6"}
_NOT_EMULATED: Final = frozenset(
    ("vlan", "mpls", "geneve", "pppoes", "gateway", "protochain", "ifindex", "%", "^")
)
_RELATIONS: Final[dict[str, Callable[[int, int], bool]]] = {
    "=": operator.eq, "==": operator.eq, "!=": operator.ne,
    "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
}  # fmt: skip
# From the lowest precedence to the highest.
_OPERATORS: Final[tuple[dict[str, Callable[[int, int], int]], ...]] = (
    {"|": operator.or_},
    {"&": operator.and_},
    {"<<": lambda value, bits: value << min(bits, 32), ">>": operator.rshift},
    {"+": operator.add, "-": operator.sub},
    {"*": operator.mul, "/": operator.floordiv},
)
_MAC: Final = r"(?:[0-9a-fA-F]{1,2}:){5}[0-9a-fA-F]{1,2}"
# Eight groups, or fewer with "::"; the last two may be written as an IPv4 address.
_IPV6: Final = r"(?:[0-9a-fA-F]{1,4}:){6}[0-9a-fA-F:.]+|[0-9a-fA-F:]*::[0-9a-fA-F:.]*"
_WORDS: Final = re.compile(
    rf"{_IPV6}|{_MAC}|\\?[A-Za-z][\w.-]*|\d[\w.]*|&&|\|\||<<|>>|[<>!=]=|\S", re.ASCII
)
_NUMBER: Final = re.compile(r"0[xX][0-9a-fA-F]{1,8}|0[0-7]{0,11}|[1-9][0-9]{0,9}")
_ALL_ONES: Final = 0xFFFFFFFF
# Expressions with more nesting or more words than this are a mistake.
MAX_DEPTH: Final = 20
MAX_WORDS: Final = 500


class UnknownHostError(UsageError):
    """The expression has a host name that the caller has not resolved."""

    def __init__(self, name: str) -> None:
        super().__init__(f"unknown host '{name}'")
        self.name = name


class _SyntaxError(UsageError):
    def __init__(self) -> None:
        super().__init__("can't parse filter expression: syntax error")


class Seen(NamedTuple):
    """The fields that filters test; ports are 0 for packets without them.

    ``link`` is the link-layer header, which counts in the length of the packet.
    """

    ethertype: int
    packet: bytes
    link: bytes = b""
    outbound: bool = False
    src: int = 0
    dst: int = 0
    proto: int = 0
    sport: int = 0
    dport: int = 0
    flags: int = 0
    seq: int = 0
    # Where the transport header starts; 0 if there is none, as in a later fragment.
    # As in libpcap, filters find none behind the extension headers of IPv6.
    transport_at: int = 0

    @classmethod
    def of(cls, ethertype: int, packet: bytes, link: bytes = b"", outbound: bool = False) -> Seen:
        """Read the headers of a packet, which may be truncated anywhere."""
        seen = cls(ethertype, packet, link, outbound)
        if ethertype == ETHERTYPE_ARP:
            with contextlib.suppress(WireError):
                message = Arp.parse(packet)
                return seen._replace(src=message.sender_ip, dst=message.target_ip)
        is_ipv6 = ethertype == ETHERTYPE_IPV6 and ipv6.has_header(packet)
        if not is_ipv6 and (ethertype != ETHERTYPE_IPV4 or not ipv4.has_header(packet)):
            return seen
        ip = Packet(packet)
        seen = seen._replace(src=ip.src, dst=ip.dst, proto=ip.proto)
        if is_ipv6 and ip.header_len > ipv6.HEADER_LEN:
            first = ipv6.first_next_header(packet)
            return seen if first == ipv6.FRAGMENT else seen._replace(proto=first)
        if ip.frag & ipv4.OFFSET_MASK:
            return seen
        at = ip.header_len
        seen = seen._replace(sport=ip.sport, dport=ip.dport, transport_at=at)
        if ip.proto != tcp.PROTO:
            return seen
        return seen._replace(flags=tcp.flags_of(packet, at), seq=tcp.seq_of(packet, at))


def parse_filter(
    words: Sequence[str],
    *,
    hosts: Mapping[str, Sequence[int]] | None = None,
    has_ethernet: bool = True,
) -> Test:
    """Compile an expression; raise UsageError with tcpdump's message.

    ``hosts`` are the addresses of names; any other name raises UnknownHostError.
    """
    tokens = _WORDS.findall(" ".join(words))
    if not tokens:
        return lambda _: True
    if len(tokens) > MAX_WORDS:
        raise UsageError(f"the filter expression has more than {MAX_WORDS} words")
    for token in tokens:
        if token in _NOT_EMULATED:
            raise UsageError(f"'{token}' in a filter expression is not emulated")
    if not has_ethernet and not {"ether", "broadcast"}.isdisjoint(tokens):
        raise UsageError("ethernet addresses supported only on ethernet")
    parser = _Parser(tokens, hosts or {})
    test = parser.expression(0)
    if parser.left:
        raise _SyntaxError

    def matches(seen: Seen) -> bool:
        try:
            return test(seen)
        except IndexError, ZeroDivisionError:
            return False  # BPF rejects the packet, even under "not"

    return matches


class _Parser:
    def __init__(self, words: list[str], hosts: Mapping[str, Sequence[int]]) -> None:
        # The tokens that are not parsed yet.
        self.left = words
        self._hosts = hosts
        # "port 80 or 443": a bare value has the qualifiers of the one before.
        self._before = ("", "", "")

    def _next(self) -> str:
        if not self.left:
            raise _SyntaxError
        return self.left.pop(0)

    def _take(self, *words: str) -> str:
        return self.left.pop(0) if self.left and self.left[0] in words else ""

    def _expect(self, *words: str) -> str:
        if word := self._take(*words):
            return word
        raise _SyntaxError

    def expression(self, depth: int) -> Test:
        """Terms with ``and`` and ``or`` between them, which bind alike, from left to right."""
        test = self._term(depth)
        while word := self._take("and", "&&", "or", "||"):
            test = _joined(test, self._term(depth), both=word in ("and", "&&"))
        return test

    def _term(self, depth: int) -> Test:
        if depth > MAX_DEPTH:
            raise _SyntaxError
        if self._take("not", "!"):
            inner = self._term(depth + 1)
            return lambda seen: not inner(seen)
        # A parenthesis or a number can start either a comparison or a primitive.
        start = list(self.left)
        with contextlib.suppress(_SyntaxError):
            return self._comparison(depth)
        self.left = start
        if self._take("("):
            inner = self.expression(depth + 1)
            self._expect(")")
            return inner
        return self._primitive(depth)

    def _comparison(self, depth: int) -> Test:
        """``tcp[tcpflags] & (tcp-syn|tcp-ack) != 0``: false for packets of other protocols."""
        guards: list[Test] = []
        left = self._arithmetic(guards, depth)
        compare = _RELATIONS[self._expect(*_RELATIONS)]
        right = self._arithmetic(guards, depth)
        return lambda seen: all(each(seen) for each in guards) and compare(left(seen), right(seen))

    def _arithmetic(self, guards: list[Test], depth: int, level: int = 0) -> Value:
        if level == len(_OPERATORS):
            return self._operand(guards, depth)
        value = self._arithmetic(guards, depth, level + 1)
        while word := self._take(*_OPERATORS[level]):
            other = self._arithmetic(guards, depth, level + 1)
            value = _applied(_OPERATORS[level][word], value, other)
        return value

    def _operand(self, guards: list[Test], depth: int) -> Value:
        if depth > MAX_DEPTH:
            raise _SyntaxError
        word = self._next()
        if word == "(":
            value = self._arithmetic(guards, depth + 1)
            self._expect(")")
            return value
        if word == "len":
            return _length
        if word not in (*PROTOCOLS, *ETHERTYPES, "ether"):
            number = _CONSTANTS[word] if word in _CONSTANTS else _number(word)
            return lambda _: number
        self._expect("[")
        offset = self._arithmetic(guards, depth + 1)
        size = _number(self._next()) if self._take(":") else 1
        self._expect("]")
        if size not in (1, 2, 4):
            raise UsageError("data size must be 1, 2, or 4")
        if word != "ether":
            guards.append(_of_protocol(word))
        if word in PROTOCOLS:
            # libpcap reads only IPv4's transport headers, and ICMPv6.
            guards += [_of_protocol(_LAYER_OF.get(word, "ip")), lambda seen: seen.transport_at > 0]
        return lambda seen: _load(seen, word, offset(seen), size)

    def _primitive(self, depth: int) -> Test:
        """``tcp``, ``dst port 80``, ``ether host MAC``, ``net 10.2.0.0/16``, ``greater 100``."""
        if word := self._take("greater", "less"):
            size = _number(self._next())
            compare = operator.ge if word == "greater" else operator.le
            return lambda seen: bool(compare(_length(seen), size))
        if word := self._take("inbound", "outbound"):
            return lambda seen: seen.outbound == (word == "outbound")
        proto = self._take(*PROTOCOLS, *ETHERTYPES, "ether")
        if word := self._take("broadcast", "multicast"):
            return _of_group(proto or "ether", word)
        side = self._take("src", "dst")
        if side and self.left[:2] in (["or", "dst"], ["or", "src"], ["and", "dst"], ["and", "src"]):
            side = self._next()
            self._next()
        kind = self._take("host", "net", "port", "portrange", "proto")
        if proto not in ("", "ether") and not side and not kind:
            self._before = ("", "", "")
            return _of_protocol(proto)
        if proto or side or kind:
            self._before = (proto, side, kind or "host")
            if self.left[:1] in (["("], ["not"], ["!"]):
                return self._term(depth + 1)
        proto, side, kind = self._before
        value = self._next()
        if not kind or value in ("and", "or", "not") or not re.match(r"[\w\\:]", value):
            raise _SyntaxError
        if kind == "proto":
            return _of_protocol_number(proto, value.removeprefix("\\"))
        if kind in ("port", "portrange"):
            return self._ports(proto, side, kind, value)
        if proto == "ether" and kind == "host":
            return _of_mac(side, value)
        return self._addresses(proto, side, kind, value)

    def _ports(self, proto: str, side: str, kind: str, value: str) -> Test:
        if proto not in ("", *_WITH_PORTS):
            raise UsageError(f"illegal qualifier of '{kind}'")
        first = _port(value)
        last = _port(self._next()) if kind == "portrange" and self._take("-") else first
        low, high = sorted((first, last))
        numbers = [PROTOCOLS[name] for name in _WITH_PORTS if proto in ("", name)]
        test = _at(side, lambda seen: (seen.sport, seen.dport), lambda port: low <= port <= high)
        return lambda seen: seen.proto in numbers and seen.transport_at > 0 and test(seen)

    def _addresses(self, proto: str, side: str, kind: str, value: str) -> Test:
        if ":" in value and not re.fullmatch(_MAC, value):
            return self._ipv6_addresses(proto, side, kind, value)
        if kind == "host" and value in self._hosts and proto in ("", "ip", "ip6", "arp"):
            return _of_host(proto, side, value, self._hosts[value])
        if proto not in ("", "ip", "ip6", "arp"):
            raise UsageError(f"'{proto}' modifier applied to {kind}")
        address, mask = self._address(kind, value)
        if proto == "ip6":
            raise UsageError("'ip6' modifier applied to ip host")
        if word := self._take("/", "mask"):
            if kind != "net":
                raise UsageError("Mask syntax for networks only")
            text = self._next()
            if word == "/" and _number(text) > 32:
                raise UsageError("mask length must be <= 32")
            mask = _prefix_mask(_number(text)) if word == "/" else self._address(kind, text)[0]
            if address & ~mask:
                spelled = f"{value}/{text}" if word == "/" else f"{value} mask {text}"
                raise UsageError(f'non-network bits set in "{spelled}"')
        types = [ETHERTYPES[name] for name in ("ip", "arp") if proto in ("", name)]
        test = _at(side, lambda seen: (seen.src, seen.dst), lambda ip: ip & mask == address)
        return lambda seen: seen.ethertype in types and test(seen)

    def _ipv6_addresses(self, proto: str, side: str, kind: str, value: str) -> Test:
        address = address_or_none(value)
        if address is None:
            raise _SyntaxError
        length = _number(self._next()) if self._take("/") else 128
        if length > 128:
            raise UsageError("mask length must be <= 128")
        network = Prefix.of(address, length)
        if network.network != address:
            raise UsageError(f'non-network bits set in "{value}/{length}"')
        if kind != "net" and length < 128:
            raise UsageError("Mask syntax for networks only")
        if proto not in ("", "ip6"):
            raise UsageError(f"'{proto}' modifier applied to ip6 host")
        return _at(side, lambda seen: (seen.src, seen.dst), lambda ip: ip in network)

    def _address(self, kind: str, value: str) -> tuple[int, int]:
        """Return an address and the mask that its number of octets implies."""
        parts = value.split(".")
        if kind == "net" or len(parts) == 4:
            with contextlib.suppress(UsageError):
                padded = ".".join(parts + ["0"] * (4 - len(parts)))
                return parse_ip(padded), _prefix_mask(8 * len(parts))
        raise (
            UnknownHostError(value) if kind == "host" else UsageError(f"unknown network '{value}'")
        )


def _number(word: str) -> int:
    if not _NUMBER.fullmatch(word):
        raise _SyntaxError
    return int(word, 16 if "x" in word.lower() else 8 if word.startswith("0") else 10) & _ALL_ONES


def _prefix_mask(bits: int) -> int:
    return _ALL_ONES ^ _ALL_ONES >> bits


def _length(seen: Seen) -> int:
    return len(seen.link) + len(seen.packet)


def _load(seen: Seen, layer: str, offset: int, size: int) -> int:
    data = seen.link + seen.packet if layer == "ether" else seen.packet
    start = offset + (seen.transport_at if layer in PROTOCOLS else 0)
    if start + size > len(data):
        raise IndexError(start)
    return int.from_bytes(data[start : start + size], "big")


def _applied(function: Callable[[int, int], int], one: Value, other: Value) -> Value:
    return lambda seen: function(one(seen), other(seen)) & _ALL_ONES


def _joined(one: Test, other: Test, *, both: bool) -> Test:
    if both:
        return lambda seen: one(seen) and other(seen)
    return lambda seen: one(seen) or other(seen)


def _of_host(proto: str, side: str, name: str, addresses: Sequence[int]) -> Test:
    """Match all addresses of a name that a protocol can have."""
    usable = {ip for ip in addresses if not proto or (ip > IP_MAX) == (proto == "ip6")}
    if not usable:
        raise UsageError(f"unknown host '{name}' for specified address family")
    test = _at(side, lambda seen: (seen.src, seen.dst), lambda ip: ip in usable)
    return _joined(_of_protocol(proto), test, both=True) if proto else test


def _of_protocol(name: str) -> Test:
    if name in ETHERTYPES:
        return _of_protocol_number("ether", name)
    return _of_protocol_number(_LAYER_OF.get(name, ""), name)


def _of_protocol_number(layer: str, value: str) -> Test:
    if layer not in ("", "ip", "ip6", "ether"):
        raise UsageError(f"'{layer} proto' is bogus")
    names = ETHERTYPES if layer == "ether" else {**PROTOCOLS, "ipencap": 4, "gre": 47, "ipip": 94}
    if value not in names and not _NUMBER.fullmatch(value):
        raise UsageError(f"unknown {'ether' if layer == 'ether' else 'ip'} proto '{value}'")
    number = names[value] if value in names else _number(value)
    if layer == "ether":
        return lambda seen: seen.ethertype == number
    types = [ETHERTYPES[name] for name in ("ip", "ip6") if layer in ("", name)]
    return lambda seen: seen.ethertype in types and seen.proto == number


def _of_group(layer: str, kind: str) -> Test:
    if (layer, kind) == ("ip", "multicast"):
        first = parse_ip("224.0.0.0")
        return lambda seen: seen.ethertype == ETHERTYPE_IPV4 and seen.dst >= first
    if (layer, kind) == ("ip6", "multicast"):
        return lambda seen: seen.ethertype == ETHERTYPE_IPV6 and is_multicast(seen.dst)
    if layer != "ether":
        raise UsageError(f"'{layer} {kind}' in a filter expression is not emulated")
    if kind == "broadcast":
        return lambda seen: ethernet.destination(seen.link) == BROADCAST_MAC
    return lambda seen: ethernet.is_group(ethernet.destination(seen.link))


def _of_mac(side: str, value: str) -> Test:
    if not re.fullmatch(_MAC, value):
        raise UsageError(f"unknown ether host '{value}'")
    wanted = int.from_bytes(bytes(int(part, 16) for part in value.split(":")))

    def both(seen: Seen) -> tuple[int, int]:
        source, destination = ethernet.source(seen.link), ethernet.destination(seen.link)
        return int.from_bytes(source), int.from_bytes(destination)

    return _at(side, both, lambda mac: mac == wanted)


def _at(
    side: str, both: Callable[[Seen], tuple[int, int]], is_wanted: Callable[[int], bool]
) -> Test:
    if side == "src":
        return lambda seen: is_wanted(both(seen)[0])
    if side == "dst":
        return lambda seen: is_wanted(both(seen)[1])
    combine = all if side == "and" else any
    return lambda seen: combine(map(is_wanted, both(seen)))


def _port(text: str) -> int:
    if text in SERVICES:
        return SERVICES[text]
    if not _NUMBER.fullmatch(text):
        raise UsageError(f"unknown port '{text}'")
    if _number(text) > 65535:
        raise UsageError(f"illegal port number {text} > 65535")
    return _number(text)
