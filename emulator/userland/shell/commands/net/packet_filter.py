"""tcpdump's filters: the commonly used subset of pcap-filter(7)."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire import ipv4, tcp
from podwire.emulator.net.wire.arp import Arp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, ETHERTYPE_IPV4

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    Test = Callable[["Seen"], bool]

PROTOCOLS: Final = {"icmp": 1, "tcp": 6, "udp": 17}
SERVICES: Final = {"ssh": 22, "domain": 53, "http": 80, "https": 443, "bgp": 179, "redis": 6379}
FLAGS: Final = {"tcp-fin": 1, "tcp-syn": 2, "tcp-rst": 4, "tcp-push": 8, "tcp-ack": 16}
_WORDS: Final = re.compile(r"tcp\[(?:tcpflags|13)\]|&&|\|\||[()&|!=]=?=?|[^\s()&|!=]+")
# Commands with more parentheses than this are a mistake.
MAX_DEPTH: Final = 20


class Seen(NamedTuple):
    """The fields that filters test; ports are 0 for packets without them."""

    ethertype: int
    src: int = 0
    dst: int = 0
    proto: int = 0
    sport: int = 0
    dport: int = 0
    flags: int = 0
    seq: int = 0

    @classmethod
    def of(cls, ethertype: int, packet: bytes) -> Seen:
        """Read the headers of a packet, which may be truncated anywhere."""
        if ethertype == ETHERTYPE_ARP:
            with contextlib.suppress(WireError):
                message = Arp.parse(packet)
                return cls(ethertype, message.sender_ip, message.target_ip)
        if ethertype != ETHERTYPE_IPV4 or len(packet) < ipv4.HEADER_LEN:
            return cls(ethertype)
        ip = Packet(packet)
        seen = cls(ethertype, ip.src, ip.dst, ip.proto, ip.sport, ip.dport)
        if ip.proto != tcp.PROTO or ip.frag & ipv4.OFFSET_MASK:
            return seen
        at = ip.header_len
        return seen._replace(flags=tcp.flags_of(packet, at), seq=tcp.seq_of(packet, at))


def parse_filter(words: Sequence[str]) -> Test:
    """The test that an expression means; raises UsageError in tcpdump's words."""
    text = " ".join(words)
    parser = _Parser(_WORDS.findall(text))
    if not parser.left:
        return lambda _: True
    test = parser.expression(0)
    if parser.left:
        raise _syntax_error()
    return test


def _syntax_error() -> UsageError:
    return UsageError("can't parse filter expression: syntax error")


class _Parser:
    def __init__(self, words: list[str]) -> None:
        self.left = words
        # "port 80 or 443": a bare value means the same as the one before.
        self._before = ("", "", "")

    def _next(self) -> str:
        if not self.left:
            raise _syntax_error()
        return self.left.pop(0)

    def _take(self, *words: str) -> str:
        return self.left.pop(0) if self.left and self.left[0] in words else ""

    def expression(self, depth: int) -> Test:
        """Terms with ``and`` and ``or`` between them, which bind alike, from left to right."""
        test = self._term(depth)
        while operator := self._take("and", "&&", "or", "||"):
            test = _joined(test, self._term(depth), both=operator in ("and", "&&"))
        return test

    def _term(self, depth: int) -> Test:
        if depth > MAX_DEPTH:
            raise _syntax_error()
        if self._take("not", "!"):
            inner = self._term(depth + 1)
            return lambda seen: not inner(seen)
        if self._take("("):
            inner = self.expression(depth + 1)
            if not self._take(")"):
                raise _syntax_error()
            return inner
        if self.left and self.left[0].startswith("tcp["):
            return self._flags()
        return self._primitive()

    def _flags(self) -> Test:
        """``tcp[tcpflags] & (tcp-syn|tcp-ack) != 0``."""
        self._next()
        mask = 0xFF
        if self._take("&"):
            mask = self._number()
        operator, wanted = self._next(), self._number()
        if operator not in ("==", "=", "!="):
            raise _syntax_error()
        equal = operator != "!="
        return lambda seen: seen.proto == 6 and ((seen.flags & mask) == wanted) == equal

    def _number(self) -> int:
        value, closes = 0, bool(self._take("("))
        while True:
            word = self._next()
            if word not in FLAGS and not word.isdecimal():
                raise _syntax_error()
            value |= int(word) if word.isdecimal() else FLAGS[word]
            if not self._take("|"):
                break
        if closes and not self._take(")"):
            raise _syntax_error()
        return value

    def _primitive(self) -> Test:
        """``tcp``, ``dst port 80``, ``udp port 53``, ``host 10.0.0.1``, ``net 10.2.0.0/16``."""
        proto = self._take("tcp", "udp", "icmp", "arp", "ip")
        side = self._take("src", "dst")
        kind = self._take("host", "net", "port", "portrange")
        if proto and not side and not kind:
            self._before = ("", "", "")
            return _of_protocol(proto)
        value = self._next()
        if value in ("and", "or", "not", ")", "&&", "||"):
            raise _syntax_error()
        if not (proto or side or kind):
            proto, side, kind = self._before
        kind = kind or "host"
        self._before = (proto, side, kind)
        test = _of_value(kind, value, side)
        return _joined(_of_protocol(proto), test, both=True) if proto else test


def _joined(one: Test, other: Test, *, both: bool) -> Test:
    if both:
        return lambda seen: one(seen) and other(seen)
    return lambda seen: one(seen) or other(seen)


def _of_protocol(name: str) -> Test:
    if name in PROTOCOLS:
        number = PROTOCOLS[name]
        return lambda seen: seen.proto == number
    ethertype = ETHERTYPE_ARP if name == "arp" else ETHERTYPE_IPV4
    return lambda seen: seen.ethertype == ethertype


def _of_value(kind: str, value: str, side: str) -> Test:
    """Whether an address or port is wanted, at either side or one."""
    if kind in ("port", "portrange"):
        first, _, last = value.partition("-")
        low = _port(first)
        high = _port(last) if kind == "portrange" and last else low
        return _at(side, lambda seen: (seen.sport, seen.dport), lambda port: low <= port <= high)
    try:
        if kind == "net":
            parts = value.partition("/")[0].split(".")
            bits = value.partition("/")[2] or str(8 * len(parts))
            prefix = Prefix.parse(".".join((parts + ["0"] * 3)[:4]) + f"/{bits}")
            return _at(side, lambda seen: (seen.src, seen.dst), lambda ip: ip in prefix)
        wanted = parse_ip(value)
    except (UsageError, ValueError):
        raise UsageError(f"unknown host '{value}'") from None
    return _at(side, lambda seen: (seen.src, seen.dst), lambda ip: ip == wanted)


def _at(
    side: str, both: Callable[[Seen], tuple[int, int]], is_wanted: Callable[[int], bool]
) -> Test:
    if side == "src":
        return lambda seen: is_wanted(both(seen)[0])
    if side == "dst":
        return lambda seen: is_wanted(both(seen)[1])
    return lambda seen: any(map(is_wanted, both(seen)))


def _port(text: str) -> int:
    if text in SERVICES:
        return SERVICES[text]
    if not text.isdecimal():
        raise UsageError(f"unknown port '{text}'")
    if int(text) > 65535:
        raise UsageError(f"illegal port number {text} > 65535")
    return int(text)
