"""Details in tcpdump's packet lines: DNS, HTTP, relative sequence numbers, bytes."""

from __future__ import annotations

import re
from typing import Final

import dns.exception
import dns.flags
import dns.message
import dns.opcode
import dns.rdata
import dns.rdatatype
from dns.rdtypes.IN.SRV import SRV

from podwire.emulator.net.wire import ipv4, tcp, udp
from podwire.emulator.net.wire.describe import describe_frame, describe_packet
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, HEADER_LEN, ethertype
from podwire.emulator.userland.shell.commands.net.packet_filter import Seen

_HEX_ROW: Final = 16  # bytes in a line of -X
TCP, UDP = 6, 17
DNS_PORT: Final = 53
HTTP_PORTS: Final = (80, 8080, 3128)
_METHODS: Final = (b"GET ", b"POST ", b"PUT ", b"HEAD ", b"DELETE ", b"OPTIONS ", b"PATCH ")
_RCODES: Final = {1: " FormErr", 2: " ServFail", 3: " NXDomain", 4: " NotImp", 5: " Refused"}
SYN: Final = 2
# Connections whose first sequence numbers are remembered; later ones are shown with whole numbers.
MAX_CONNECTIONS: Final = 1024


def describe_dns(data: bytes) -> str:
    """``51243+ A? web.default.svc.cluster.local. (47)``; "" for what is no DNS message."""
    try:
        message = dns.message.from_wire(data, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError):
        return ""
    flags = message.flags
    text = str(message.id)
    if not flags & dns.flags.QR:
        text += "+" if flags & dns.flags.RD else ""
        text += " [1au]" if message.edns >= 0 else ""
        for each in message.question:
            text += f" {dns.rdatatype.to_text(each.rdtype)}? {each.name}"
        return f"{text} ({len(data)})"
    text += _RCODES.get(message.rcode(), "")
    text += "*" if flags & dns.flags.AA else ""
    text += "" if flags & dns.flags.RA else "-"
    text += "|" if flags & dns.flags.TC else ""
    sections = [sum(len(each) for each in part) for part in
                (message.answer, message.authority, message.additional)]  # fmt: skip
    text += f" {sections[0]}/{sections[1]}/{sections[2] + (message.edns >= 0)}"
    answers = [
        f"{dns.rdatatype.to_text(each.rdtype)} {_record(record)}"
        for each in message.answer
        for record in each
    ]
    return f"{text} {', '.join(answers)}".rstrip() + f" ({len(data)})"


def _record(record: dns.rdata.Rdata) -> str:
    if isinstance(record, SRV):
        return f"{record.target}:{record.port} {record.priority} {record.weight}"
    return str(record)


def describe_http(data: bytes, seen: Seen) -> str:
    """``: HTTP: GET / HTTP/1.1`` after the length of a segment from or to a web server."""
    if not data or not {seen.sport, seen.dport}.intersection(HTTP_PORTS):
        return ""
    if data.startswith((b"HTTP/", *_METHODS)):
        first = data.partition(b"\r\n")[0].decode("latin-1")
        return f": HTTP: {first}"
    return ": HTTP"


class SequenceNumbers:
    """Shows the numbers of a connection from 1 on, after the first packet with an ACK."""

    def __init__(self) -> None:
        self._first: dict[tuple[int, int, int, int], int] = {}

    def relative(self, text: str, seen: Seen) -> str:
        """A packet's line with smaller numbers."""
        here = (seen.src, seen.sport, seen.dst, seen.dport)
        there = (*here[2:], *here[:2])
        ack = re.search(r", ack (\d+)", text)
        if ack is None:
            return text
        if here not in self._first or seen.flags & SYN:
            if len(self._first) < 2 * MAX_CONNECTIONS:
                self._first[there] = int(ack[1]) - 1
                self._first[here] = seen.seq
            return text
        begin = self._first[here]

        def smaller(found: re.Match[str]) -> str:
            values = (str((int(each) - begin) & 0xFFFFFFFF) for each in found.groups() if each)
            return f", seq {':'.join(values)}"

        text = re.sub(r", seq (\d+)(?::(\d+))?", smaller, text)
        return text.replace(ack[0], f", ack {(int(ack[1]) - self._first[there]) & 0xFFFFFFFF}")


class LinePrinter:
    """Describes packets as tcpdump does, without their time."""

    def __init__(self, *, whole_numbers: bool = False) -> None:
        self._numbers = None if whole_numbers else SequenceNumbers()

    def line(self, frame: bytes, *, ethernet: bool) -> str:
        """A frame, or a bare IPv4 packet."""
        packet = frame[HEADER_LEN:] if ethernet else frame
        seen = Seen.of(ethertype(frame) if ethernet else ETHERTYPE_IPV4, packet)
        text = describe_frame(frame) if ethernet else describe_packet(packet)
        if seen.proto == UDP and DNS_PORT in (seen.sport, seen.dport):
            found = describe_dns(payload_of(packet))
            return text.rpartition("UDP, length")[0] + found if found else text
        if seen.proto == TCP and seen.sport:
            text += describe_http(payload_of(packet), seen)
            if self._numbers is not None:
                return self._numbers.relative(text, seen)
        return text


def ascii_of(packet: bytes) -> str:
    """The packet as ``-A`` shows it."""
    kept = {9, 10, 13, *range(32, 127)}
    return "".join(chr(each) if each in kept else "." for each in packet)


def hex_of(packet: bytes) -> str:
    """The packet as ``-X`` shows it."""
    lines = []
    for start in range(0, len(packet), _HEX_ROW):
        row = packet[start : start + _HEX_ROW]
        pairs = " ".join(row[at : at + 2].hex() for at in range(0, len(row), 2))
        shown = "".join(chr(each) if 32 < each < 127 else "." for each in row)
        lines.append(f"\t0x{start:04x}:  {pairs:39}  {shown}")
    return "\n".join(lines)


def payload_of(packet: bytes) -> bytes:
    """Return the data after the TCP or UDP header of an IPv4 packet."""
    start = ipv4.header_length(packet)
    size = tcp.header_length(packet, start) if ipv4.protocol(packet) == TCP else udp.HEADER_LEN
    return packet[start + size : ipv4.total_length(packet)] if size else b""
