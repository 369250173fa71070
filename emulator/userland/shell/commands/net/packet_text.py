"""Details in tcpdump's packet lines: headers, DNS, HTTP, relative sequence numbers, bytes."""

from __future__ import annotations

import contextlib
import re
from typing import Final

import dns.exception
import dns.flags
import dns.message
import dns.opcode
import dns.rdata
import dns.rdatatype
import dns.rrset
from dns.rdtypes.IN.SRV import SRV

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import IP_MAX, format_ip, format_mac
from podwire.emulator.net.wire import icmpv4, ip, ipv4, ipv6, tcp, udp, vxlan
from podwire.emulator.net.wire.checksum import checksum
from podwire.emulator.net.wire.describe import (
    MAX_DEPTH,
    VXLAN_PORTS,
    Transport,
    describe_frame,
    describe_layers,
    describe_packet,
)
from podwire.emulator.net.wire.ethernet import (
    ETHERTYPE_ARP,
    ETHERTYPE_IPV4,
    ETHERTYPE_IPV6,
    HEADER_LEN,
    IP_ETHERTYPES,
    Frame,
    ethertype,
)
from podwire.emulator.userland.shell.commands.net.packet_filter import Seen

_HEX_ROW: Final = 16  # bytes in a line of -X
ICMP, IPIP, TCP, UDP = 1, 4, 6, 17
_PROTOCOLS: Final = {ICMP: "ICMP", IPIP: "IPIP", TCP: "TCP", UDP: "UDP", 132: "SCTP"}
_LINK_TYPES: Final = {ETHERTYPE_IPV4: "IPv4", ETHERTYPE_IPV6: "IPv6", ETHERTYPE_ARP: "ARP"}
_ICMP_ERRORS: Final = (3, 4, 5, 11, 12)
_TIME_UNITS: Final = (("w", 604800), ("d", 86400), ("h", 3600), ("m", 60), ("s", 1))
DNS_PORT: Final = 53
HTTP_PORTS: Final = (80, 8080, 3128)
_METHODS: Final = (b"GET ", b"POST ", b"PUT ", b"HEAD ", b"DELETE ", b"OPTIONS ", b"PATCH ")
_RCODES: Final = {1: " FormErr", 2: " ServFail", 3: " NXDomain", 4: " NotImp", 5: " Refused"}
SYN: Final = 2
# Connections whose first sequence numbers are remembered; later ones are shown with whole numbers.
MAX_CONNECTIONS: Final = 1024


def describe_dns(data: bytes, verbose: int = 0) -> str:
    """``51243+ A? web.default.svc.cluster.local. (47)``; "" for what is no DNS message."""
    try:
        message = dns.message.from_wire(data, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError):
        return ""
    flags = message.flags
    questions = [f"{dns.rdatatype.to_text(each.rdtype)}? {each.name}" for each in message.question]
    answers, authority, additional = (
        [_record(each, record, verbose) for each in section for record in each]
        for section in (message.answer, message.authority, message.additional)
    )
    if message.edns >= 0:
        secure = " DO" if message.ednsflags & dns.flags.DO else ""
        additional.append(f". OPT UDPsize={message.payload}{secure}")
    text = str(message.id)
    if not flags & dns.flags.QR:
        text += "+" if flags & dns.flags.RD else ""
        text += f" [{len(additional)}au]" if additional else ""
        words = [text, *questions]
    else:
        text += _RCODES.get(message.rcode(), "")
        text += "*" if flags & dns.flags.AA else ""
        text += "" if flags & dns.flags.RA else "-"
        text += "|" if flags & dns.flags.TC else ""
        words = [text, *(f"q: {each}" for each in questions if verbose > 1)]
        words += [f"{len(answers)}/{len(authority)}/{len(additional)}", ", ".join(answers)]
    for label, records in (("ns", authority), ("ar", additional)):
        if records and verbose > 1:
            words.append(f"{label}: {', '.join(records)}")
    return " ".join(filter(None, [*words, f"({len(data)})"]))


def _record(rrset: dns.rrset.RRset, record: dns.rdata.Rdata, verbose: int) -> str:
    text = f"{rrset.name} " if verbose else ""
    if verbose > 2:
        left, ttl = rrset.ttl, ""
        for unit, seconds in _TIME_UNITS:
            count, left = divmod(left, seconds)
            ttl += f"{count}{unit}" if count else ""
        text += f"[{ttl or '0s'}] "
    text += dns.rdatatype.to_text(rrset.rdtype)
    if isinstance(record, SRV):
        return f"{text} {record.target}:{record.port} {record.priority} {record.weight}"
    return text if rrset.rdtype == dns.rdatatype.SOA and not verbose else f"{text} {record}"


def describe_http(data: bytes, seen: Seen, verbose: int = 0, cut: int = 0) -> str:
    """``: HTTP: GET / HTTP/1.1`` after the length of a segment from or to a web server."""
    if not data or not {seen.sport, seen.dport}.intersection(HTTP_PORTS):
        return ""
    if not data.startswith((b"HTTP/", *_METHODS)):
        return ": HTTP"
    # Only text reaches the terminal.
    text = re.split(rb"[^\t\r\n -~]|\r(?!\n)", data[: len(data) - cut], maxsplit=1)[0].decode()
    *lines, rest = text.replace("\r\n", "\n").split("\n")
    if rest or len(text) < len(data):
        lines.append(f"{rest if len(text) == len(data) - cut else ''} [|http]")
    if not verbose:
        return f": HTTP: {lines[0]}"
    return f": HTTP, length: {len(data)}" + "".join(f"\n\t{line}" for line in lines)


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
    """Describes packets as tcpdump does, without their time.

    ``verbose`` counts ``-v``; ``links`` is ``-e``, ``quiet`` is ``-q``, ``checksums`` is False for
    ``-K``, and ``all_vxlan`` is ``-T vxlan``.
    """

    def __init__(
        self,
        *,
        whole_numbers: bool = False,
        verbose: int = 0,
        links: bool = False,
        quiet: bool = False,
        checksums: bool = True,
        all_vxlan: bool = False,
    ) -> None:
        self._numbers = None if whole_numbers else SequenceNumbers()
        self._verbose = verbose
        self._links = links
        self._quiet = quiet
        self._checksums = checksums
        self._all_vxlan = all_vxlan
        # Bytes at the end of the next frame that are beyond the snapshot length.
        self.cut = 0

    def line(self, frame: bytes, *, ethernet: bool, depth: int = 0) -> str:
        """A frame, or a bare IP packet."""
        if not ethernet:
            return ("ip: " if self._links else "") + self._packet(frame, depth)
        if len(frame) - self.cut < HEADER_LEN:
            return " [|ether]"
        text = self.payload(frame, depth)
        if not self._links:
            return text
        header = Frame.parse(frame)
        addresses = f"{format_mac(header.src)} > {format_mac(header.dst)}"
        return f"{addresses}, {self.link_type(header.ethertype)}, length {len(frame)}: {text}"

    def link_type(self, number: int) -> str:
        """The EtherType, as ``-e`` shows it."""
        name = _LINK_TYPES.get(number, "Unknown")
        return name if self._quiet else f"ethertype {name} (0x{number:04x})"

    def payload(self, frame: bytes, depth: int = 0) -> str:
        """What an Ethernet frame carries."""
        if ethertype(frame) in IP_ETHERTYPES:
            return self._packet(frame[HEADER_LEN:], depth)
        text = describe_frame(frame[: len(frame) - self.cut])
        if ethertype(frame) == ETHERTYPE_ARP and text.startswith("[|"):
            return " [|arp]"
        if self._verbose:
            text = text.replace("ARP, ", "ARP, Ethernet (len 6), IPv4 (len 4), ", 1)
        return text.removeprefix("ARP, ") if self._links else text

    def _packet(self, packet: bytes, depth: int, *, quoted: bool = False) -> str:
        """An IP packet; one that is ``quoted`` in an ICMP error may be truncated."""
        missing = ip.total_length(packet) - len(packet) if ip.has_header(packet) else 0
        captured = packet[: max(0, len(packet) - self.cut)]
        if self.cut and not ip.has_header(captured):
            return " [|ip6]" if ip.is_ipv6(packet) else "IP  [|ip]"
        if quoted and missing > 0:
            packet += bytes(missing)
        try:
            packet = ip.validate(packet)
        except WireError:
            return describe_packet(packet)
        is_whole = missing <= 0 and not self.cut and not ip.is_fragment(packet)
        text = "" if self._links else "IP6 " if ip.is_ipv6(packet) else "IP "
        text += _header_text(packet) if self._verbose else ""
        start, rest = describe_layers(packet, verbose=self._verbose)
        if self.cut and (name := self._truncated(packet, len(captured), (start, rest))):
            seen = Seen.of(ip.ethertype_of(packet), packet)
            return f"{text}{format_ip(seen.src)} > {format_ip(seen.dst)}:  [|{name}]"
        if not ip.is_later_fragment(packet) and not rest.startswith("[|"):
            seen = Seen.of(ip.ethertype_of(packet), packet)
            rest = self._transport(Transport.of(packet), seen, rest, depth, is_whole)
        return f"{text}{start}{rest}"

    def _truncated(self, packet: bytes, size: int, description: tuple[str, str]) -> str:
        """Return the protocol if the description depends on bytes after the first ``size``."""
        proto, captured = ip.protocol(packet), packet[:size]
        if proto in (TCP, UDP, IPIP):
            is_complete = size >= ip.header_length(packet) + udp.HEADER_LEN
        else:
            other = captured.ljust(len(packet), b"\xff")
            is_complete = describe_layers(other, verbose=self._verbose) == description
        name = "icmp6" if proto == ipv6.ICMP else _PROTOCOLS.get(proto, "ip").lower()
        return "" if is_complete else name

    def _transport(
        self, upper: Transport, seen: Seen, text: str, depth: int, is_whole: bool
    ) -> str:
        """Add the details of the options to the brief ``text`` of the transport layer."""
        verifies, is_ipv6 = is_whole and self._checksums, upper.dst > IP_MAX
        if upper.proto == TCP:
            return self._tcp(upper, seen, text, verifies)
        if upper.proto == UDP:
            shows = verifies and self._verbose > (0 if is_ipv6 else 1) and not self._all_vxlan
            prefix = _verdict(upper, "udp", udp.CHECKSUM_OFFSET) if shows else ""
            return prefix + self._udp(seen, text, depth)
        if is_ipv6 and upper.proto == ipv6.ICMP and self._verbose and is_whole:
            return _verdict(upper, "icmp6", icmpv4.CHECKSUM_OFFSET) + text
        if depth >= MAX_DEPTH:
            return text
        if upper.proto == IPIP:
            return self._packet(upper.payload, depth + 1)
        if upper.proto == ICMP and self._verbose:
            if is_whole and checksum(upper.payload):
                found, right = _checksums(upper.payload, icmpv4.CHECKSUM_OFFSET, 0)
                text += f" (wrong icmp cksum {found:x} (->{right:x})!)"
            if icmpv4.type_and_code(upper.payload, 0)[0] in _ICMP_ERRORS:
                inner = upper.payload[icmpv4.HEADER_LEN :]
                text += f"\n\t{self._packet(inner, depth + 1, quoted=True)}"
        return text

    def _tcp(self, upper: Transport, seen: Seen, text: str, verifies: bool) -> str:
        data = payload_of(seen.packet)
        if self.cut > len(data):
            return " [|tcp]"
        if self._quiet:
            return f"tcp {len(data)}"
        details = ""
        if self._verbose and verifies:
            found, right = _checksums(upper.payload, tcp.CHECKSUM_OFFSET, _pseudo_header(upper))
            verdict = "correct" if found == right else f"incorrect -> {right:#06x}"
            details = f", cksum {found:#06x} ({verdict})"
        if self._verbose > 1 and ", seq " not in text:
            details += f", seq {seen.seq}"
        text = text.replace("]", f"]{details}", 1)
        if self._numbers is not None:
            text = self._numbers.relative(text, seen)
        return text + describe_http(data, seen, self._verbose, self.cut)

    def _udp(self, seen: Seen, text: str, depth: int) -> str:
        data = payload_of(seen.packet)
        if self._quiet and not self._all_vxlan:
            return f"UDP, length {len(data)}" if text.startswith("VXLAN") else text
        if (self._all_vxlan or seen.dport in VXLAN_PORTS) and depth < MAX_DEPTH:
            with contextlib.suppress(WireError):
                outer = vxlan.Vxlan.parse(data)
                inner = self.line(outer.frame, ethernet=True, depth=depth + 1)
                return f"VXLAN, flags [I] (0x08), vni {outer.vni}\n{inner}"
        if DNS_PORT in (seen.sport, seen.dport):
            return " [|domain]" if self.cut else describe_dns(data, self._verbose) or text
        return text


def _header_text(packet: bytes) -> str:
    """Describe the IP header of a valid packet, as ``-v`` does."""
    if ip.is_ipv6(packet):
        from podwire.emulator.net.wire.describe_ipv6 import header_text  # see describe.py

        return f"{header_text(packet)} "
    header = ipv4.Ipv4.parse(packet)
    bits = ((ipv4.MF, "+"), (ipv4.DF, "DF"))
    flags = ", ".join(name for bit, name in bits if header.frag & bit) or "none"
    ecn = ("", ",ECT(1)", ",ECT(0)", ",CE")[header.tos & 3]
    return (
        f"(tos {header.tos:#x}{ecn}, ttl {header.ttl}, id {header.ident}, "
        f"offset {(header.frag & ipv4.OFFSET_MASK) * 8}, flags [{flags}], "
        f"proto {_PROTOCOLS.get(header.proto, 'unknown')} ({header.proto}), "
        f"length {len(packet)})\n    "
    )


def _pseudo_header(upper: Transport) -> int:
    return upper.src + upper.dst + upper.proto + len(upper.payload)


def _checksums(message: bytes, at: int, initial: int) -> tuple[int, int]:
    """Return the checksum that a message has at an offset, and the correct one."""
    field = slice(at, at + 2)
    cleared = bytearray(message)
    cleared[field] = bytes(2)
    found = int.from_bytes(message[field])
    return found, checksum(bytes(cleared), initial) if checksum(message, initial) else found


def _verdict(upper: Transport, name: str, at: int) -> str:
    """Describe the checksum of UDP or ICMPv6."""
    found, right = _checksums(upper.payload, at, _pseudo_header(upper))
    if not found and upper.dst <= IP_MAX:
        return "[no cksum] "
    if found == right:
        return f"[{name} sum ok] "
    return f"[bad {name} cksum {found:#06x} -> {right:#06x}!] "


def ascii_of(packet: bytes) -> str:
    """The packet as ``-A`` shows it."""
    kept = {9, 10, 13, *range(32, 127)}
    return "".join(chr(each) if each in kept else "." for each in packet)


def hex_of(packet: bytes, *, with_text: bool = True) -> str:
    """The packet as ``-X`` shows it, or ``-x``."""
    lines = []
    for start in range(0, len(packet), _HEX_ROW):
        row = packet[start : start + _HEX_ROW]
        pairs = " ".join(row[at : at + 2].hex() for at in range(0, len(row), 2))
        shown = "".join(chr(each) if 32 < each < 127 else "." for each in row)
        lines.append(f"\t0x{start:04x}:  " + (f"{pairs:39}  {shown}" if with_text else pairs))
    return "\n".join(lines)


def payload_of(packet: bytes) -> bytes:
    """Return the data after the TCP or UDP header of an IP packet."""
    start = ip.header_length(packet)
    size = tcp.header_length(packet, start) if ip.protocol(packet) == TCP else udp.HEADER_LEN
    return packet[start + size : ip.total_length(packet)] if size else b""
