"""Formats dissected packets for tcpdump's options: headers, checksums, relative numbers, bytes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.wire import icmpv4, ip, ipv6, tcp, udp
from podwire.emulator.net.wire.checksum import checksum, pseudo_header_sum
from podwire.emulator.net.wire.dissection import ipv6_text, lines
from podwire.emulator.net.wire.dissection.dissector import HEADERS, MAX_DEPTH, Dissector, ports_of
from podwire.emulator.net.wire.ethernet import (
    ETHERTYPE_ARP,
    ETHERTYPE_IPV4,
    ETHERTYPE_IPV6,
    HEADER_LEN,
    IP_ETHERTYPES,
)
from podwire.emulator.userland.shell.commands.net.payload_text import (
    tcp_payload_text,
    udp_payload_text,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.wire.dissection.layer import Layer
    from podwire.emulator.net.wire.messages import MessageParser

_HEX_ROW: Final = 16  # bytes in a line of -X
ICMP, IPIP, TCP, UDP = 1, 4, 6, 17
_PROTOCOLS: Final = {ICMP: "ICMP", IPIP: "IPIP", TCP: "TCP", UDP: "UDP", 132: "SCTP"}
_LINK_TYPES: Final = {ETHERTYPE_IPV4: "IPv4", ETHERTYPE_IPV6: "IPv6", ETHERTYPE_ARP: "ARP"}
# Connections whose first sequence numbers are remembered; later ones are shown with whole numbers.
MAX_CONNECTIONS: Final = 1024


class SequenceNumbers:
    """Shows the numbers of a connection from 1 on, after the first packet with an ACK."""

    def __init__(self) -> None:
        self._first: dict[tuple[str, int, str, int], int] = {}

    def first(self, packet: Layer, segment: Layer) -> tuple[int, int]:
        """Return what to subtract from a segment's sequence and acknowledgment number."""
        source, destination = ports_of(segment)
        here = (packet.fields["src"], source, packet.fields["dst"], destination)
        there = (*here[2:], *here[:2])
        if "." not in segment.fields["flags"]:
            return 0, 0
        if here in self._first and "S" not in segment.fields["flags"]:
            return self._first[here], self._first[there]
        if len(self._first) < 2 * MAX_CONNECTIONS:
            self._first[there] = segment.fields["ack"] - 1
            self._first[here] = segment.fields["seq"]
        return 0, 0


class LinePrinter:
    """Describes packets as tcpdump does, without their time.

    ``verbose`` counts ``-v``; ``links`` is ``-e``, ``quiet`` is ``-q``, ``checksums`` is False for
    ``-K``, and ``all_vxlan`` is ``-T vxlan``.
    """

    def __init__(
        self,
        parsers: Iterable[MessageParser] = (),
        *,
        whole_numbers: bool = False,
        verbose: int = 0,
        links: bool = False,
        quiet: bool = False,
        checksums: bool = True,
        all_vxlan: bool = False,
    ) -> None:
        self._dissector = Dissector(parsers, all_vxlan=all_vxlan)
        self._numbers = None if whole_numbers else SequenceNumbers()
        self._verbose = verbose
        self._links = links
        self._quiet = quiet
        self._checksums = checksums
        self._all_vxlan = all_vxlan
        # Bytes at the end of the next frame that are beyond the snapshot length.
        self.cut = 0

    def line(self, frame: bytes, *, ethernet: bool) -> str:
        """A frame, or a bare IP packet."""
        if ethernet:
            return self._frame(self._dissector.frame(frame), 0)
        return ("ip: " if self._links else "") + self._packet(self._dissector.packet(frame), 0)

    def link_type(self, number: int) -> str:
        """The EtherType, as ``-e`` shows it."""
        name = _LINK_TYPES.get(number, "Unknown")
        return name if self._quiet else f"ethertype {name} (0x{number:04x})"

    def payload(self, frame: bytes) -> str:
        """What an Ethernet frame carries."""
        return self._frame_payload(self._dissector.frame(frame), 0)

    def _frame(self, frame: Layer, depth: int) -> str:
        if frame.length - self.cut < HEADER_LEN:
            return " [|ether]"
        text = self._frame_payload(frame, depth)
        if not self._links:
            return text
        link_type = self.link_type(frame.fields["ethertype"])
        return f"{frame.summary}, {link_type}, length {frame.length}: {text}"

    def _frame_payload(self, frame: Layer, depth: int) -> str:
        if frame.fields["ethertype"] in IP_ETHERTYPES:
            return self._packet(frame.children[0], depth)
        text = lines.describe_frame(frame.data[: frame.length - self.cut])
        if frame.fields["ethertype"] == ETHERTYPE_ARP and text.startswith("[|"):
            return " [|arp]"
        if self._verbose:
            text = text.replace("ARP, ", "ARP, Ethernet (len 6), IPv4 (len 4), ", 1)
        return text.removeprefix("ARP, ") if self._links else text

    def _packet(self, packet: Layer, depth: int, *, padding: int = 0) -> str:
        captured = packet.data[: max(0, packet.length - padding - self.cut)]
        is_ipv6 = ip.is_ipv6(packet.data)
        if self.cut and not ip.has_header(captured):
            return " [|ip6]" if is_ipv6 else "IP  [|ip]"
        if packet.error:
            return lines.describe(packet)
        text = "" if self._links else "IP6 " if is_ipv6 else "IP "
        text += _header_text(packet) if self._verbose else ""
        if self.cut and (name := self._truncated(packet, captured)):
            return f"{text}{packet.summary}:  [|{name}]"
        start, rest = lines.packet_parts(packet, self._verbose)
        if not packet.fields["fragment_offset"] and not rest.startswith("[|"):
            is_whole = not (padding or self.cut or packet.fields["more_fragments"])
            rest = self._transport(packet, rest, depth, is_whole)
        return f"{text}{start}{rest}"

    def _quoted(self, packet: Layer, depth: int) -> str:
        """The packet in an ICMP error, which is shown with its original length."""
        padded = packet.data.ljust(packet.fields.get("length", 0), b"\0")
        layer = Dissector(all_vxlan=self._all_vxlan).packet(padded)
        return self._packet(layer, depth, padding=len(padded) - packet.length)

    def _truncated(self, packet: Layer, captured: bytes) -> str:
        """Return the protocol if the description depends on bytes that were not captured."""
        proto, icmp = packet.fields["protocol"], packet.child("ICMP")
        if proto in (TCP, UDP, IPIP):
            is_complete = len(captured) >= packet.header_length + udp.HEADER_LEN
        elif icmp and icmp.fields["type"] == icmpv4.UNREACHABLE and not icmp.child("IPv4"):
            is_complete = False
        else:
            other = HEADERS.packet(captured.ljust(packet.length, b"\xff"))
            description = lines.packet_parts(packet, self._verbose)
            is_complete = lines.packet_parts(other, self._verbose) == description
        name = "icmp6" if proto == ipv6.ICMP else _PROTOCOLS.get(proto, "ip").lower()
        return "" if is_complete else name

    def _transport(self, packet: Layer, text: str, depth: int, is_whole: bool) -> str:
        """Add the details of the options to the brief ``text`` of the transport layer."""
        (upper,) = packet.children
        verifies, is_ipv6 = is_whole and self._checksums, packet.protocol == "IPv6"
        if upper.protocol == "TCP":
            return self._tcp(packet, upper, verifies)
        if upper.protocol == "UDP":
            shows = verifies and self._verbose > (0 if is_ipv6 else 1) and not self._all_vxlan
            prefix = _verdict(packet, "udp", udp.CHECKSUM_OFFSET) if shows else ""
            return prefix + self._udp(upper, text, depth)
        if upper.protocol == "ICMPv6" and self._verbose and is_whole:
            return _verdict(packet, "icmp6", icmpv4.CHECKSUM_OFFSET) + text
        if depth >= MAX_DEPTH:
            return text
        if packet.fields["protocol"] == IPIP:
            return self._packet(upper, depth + 1)
        if upper.protocol == "ICMP" and self._verbose:
            if is_whole and checksum(upper.data):
                found, right = _checksums(upper.data, icmpv4.CHECKSUM_OFFSET, 0)
                text += f" (wrong icmp cksum {found:x} (->{right:x})!)"
            if upper.fields["type"] in icmpv4.ERROR_TYPES:
                text += f"\n\t{self._quoted(upper.children[0], depth + 1)}"
        return text

    def _tcp(self, packet: Layer, segment: Layer, verifies: bool) -> str:
        size = len(segment.payload.data)
        if self.cut > size:
            return " [|tcp]"
        if self._quiet:
            return f"tcp {size}"
        details = ""
        if self._verbose and verifies:
            found, right = _checksums(segment.data, tcp.CHECKSUM_OFFSET, _pseudo_header(packet))
            verdict = "correct" if found == right else f"incorrect -> {right:#06x}"
            details = f", cksum {found:#06x} ({verdict})"
        first = (0, 0) if self._numbers is None else self._numbers.first(packet, segment)
        text = lines.tcp_text(segment, checksum=details, always_seq=self._verbose > 1, first=first)
        return text + tcp_payload_text(segment, self._verbose, self.cut)

    def _udp(self, datagram: Layer, text: str, depth: int) -> str:
        expects_vxlan = self._all_vxlan or lines.has_vxlan_port(datagram)
        tunnel = datagram.child("VXLAN") if expects_vxlan else None
        if self._quiet and not self._all_vxlan:
            return f"UDP, length {tunnel.length}" if tunnel else text
        if tunnel:
            return f"{lines.vxlan_text(tunnel)}\n{self._frame(tunnel.children[0], depth + 1)}"
        return udp_payload_text(datagram, text, self._verbose, self.cut)


def _header_text(packet: Layer) -> str:
    """Describe an IP header, as ``-v`` does."""
    if packet.protocol == "IPv6":
        return f"{ipv6_text.header_text(packet)} "
    fields = packet.fields
    names = (("more_fragments", "+"), ("dont_fragment", "DF"))
    flags = ", ".join(name for field, name in names if fields[field]) or "none"
    ecn = ("", ",ECT(1)", ",ECT(0)", ",CE")[fields["tos"] & 3]
    return (
        f"(tos {fields['tos']:#x}{ecn}, ttl {fields['ttl']}, id {fields['id']}, "
        f"offset {fields['fragment_offset']}, flags [{flags}], "
        f"proto {_PROTOCOLS.get(fields['protocol'], 'unknown')} ({fields['protocol']}), "
        f"length {packet.length})\n    "
    )


def _pseudo_header(packet: Layer) -> int:
    ends = ip.source(packet.data), ip.destination(packet.data)
    return pseudo_header_sum(*ends, packet.fields["protocol"], len(packet.payload.data))


def _checksums(message: bytes, at: int, initial: int) -> tuple[int, int]:
    """Return the checksum that a message has at an offset, and the correct one."""
    field = slice(at, at + 2)
    cleared = bytearray(message)
    cleared[field] = bytes(2)
    found = int.from_bytes(message[field])
    return found, checksum(bytes(cleared), initial) if checksum(message, initial) else found


def _verdict(packet: Layer, name: str, at: int) -> str:
    """Describe the checksum of UDP or ICMPv6."""
    found, right = _checksums(packet.payload.data, at, _pseudo_header(packet))
    if not found and packet.protocol == "IPv4":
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
