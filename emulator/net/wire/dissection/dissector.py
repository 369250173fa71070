"""Decides which header follows which, and builds the tree of a packet's layers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_mac
from podwire.emulator.net.wire import (
    ethernet,
    icmpv4,
    icmpv6,
    ipip,
    ipv4,
    ipv6,
    marked_frame,
    sleeve,
    vxlan,
)
from podwire.emulator.net.wire.dissection import applications, headers
from podwire.emulator.net.wire.dissection.layer import Layer, Span
from podwire.emulator.net.wire.messages import field_text, parse_messages

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.wire.messages import MessageParser, ProtocolMessage

# Packets in packets are decoded this deep; a forged packet could nest hundreds.
MAX_DEPTH: Final = 4
IPV6_IN_IP: Final = 41
_ICMP_ERRORS: Final = {"ICMP": icmpv4.ERROR_TYPES, "ICMPv6": icmpv6.ERROR_TYPES}


class Dissector:
    """Decodes any bytes without raising an exception: what it cannot read is an opaque layer.

    ``parsers`` find the messages of control protocols.  ``headers_only`` saves the time for all
    payloads but those of tunnels.  With ``all_vxlan``, every UDP port is taken for VXLAN's.
    Each packet is decoded by itself, so neither fragments nor TCP streams are reassembled.
    """

    def __init__(
        self,
        parsers: Iterable[MessageParser] = (),
        *,
        headers_only: bool = False,
        all_vxlan: bool = False,
    ) -> None:
        self._parsers = tuple(parsers)
        self._headers_only = headers_only
        self._all_vxlan = all_vxlan

    def frame(self, data: bytes) -> Layer:
        """Decode an Ethernet frame."""
        return self._frame(Span(data), 0)

    def packet(self, data: bytes) -> Layer:
        """Decode an IP packet."""
        return self._packet(Span(data), 0)

    def datagram(self, data: bytes) -> Layer:
        """Decode the payload of a real datagram between two machines: VXLAN, IP or a frame."""
        if data.startswith(marked_frame.MARK):
            try:
                _, frame = marked_frame.parse(data)
            except WireError as error:
                return Span(data).opaque(str(error))
            return self._frame(Span(frame.emit(), marked_frame.HEADER_LEN), 0)
        return self._vxlan(Span(data), 0) if looks_like_vxlan(data) else self.packet(data)

    def _frame(self, span: Span, depth: int) -> Layer:
        try:
            frame = headers.read_ethernet(span)
        except WireError as error:
            return span.opaque(str(error))
        if frame.fields["ethertype"] in ethernet.IP_ETHERTYPES:
            return frame.carrying(self._packet(frame.payload, depth))
        if frame.fields["ethertype"] != ethernet.ETHERTYPE_ARP:
            return frame.carrying()
        try:
            return frame.carrying(headers.read_arp(frame.payload))
        except WireError as error:
            return frame.carrying(frame.payload.opaque(str(error)))

    def _packet(self, span: Span, depth: int) -> Layer:
        try:
            packet = headers.read_ip(span)
        except WireError as error:
            return span.opaque(str(error))
        try:
            return packet.carrying(self._transport(packet, depth))
        except WireError as error:
            return packet.carrying(packet.payload.opaque(str(error)))

    def _transport(self, packet: Layer, depth: int) -> Layer:
        """Return the only child of an IP layer."""
        span, protocol = packet.payload, packet.fields["protocol"]
        if packet.fields["fragment_offset"]:
            return span.opaque()
        if protocol == ipv4.TCP:
            segment = headers.read_tcp(span)
            return segment.carrying(*self._contents(segment))
        if protocol == ipv4.UDP:
            datagram = headers.read_udp(span)
            tunnel = self._tunnel(packet, datagram, depth)
            return datagram.carrying(*tunnel, *self._contents(datagram))
        if protocol == ipv4.ICMP or (protocol, packet.protocol) == (ipv6.ICMP, "IPv6"):
            icmp = headers.read_icmp(span, "ICMP" if protocol == ipv4.ICMP else "ICMPv6")
            if icmp.fields["type"] in _ICMP_ERRORS[icmp.protocol] and depth < MAX_DEPTH:
                # A quoted message would look as if the sender of the error had sent it.
                return icmp.carrying(HEADERS._packet(icmp.payload, depth + 1))
            return icmp.carrying()
        if protocol in (ipip.PROTO, IPV6_IN_IP) and depth < MAX_DEPTH:
            return self._packet(span, depth + 1)
        return span.opaque()

    def _tunnel(self, packet: Layer, datagram: Layer, depth: int) -> list[Layer]:
        """Return the layer of the tunnel that a UDP datagram belongs to, if any."""
        span, (source, destination) = datagram.payload, ports_of(datagram)
        if depth >= MAX_DEPTH:
            return []
        if self._all_vxlan or destination in vxlan.PORTS or looks_like_vxlan(span.data):
            return [self._vxlan(span, depth)]
        is_sleeve = source == destination == sleeve.PORT and not depth
        # A part of a sleeve's datagram cannot be told from an encrypted one.
        is_whole = not packet.fields["more_fragments"] and packet.length >= packet.fields["length"]
        if is_sleeve and is_whole and len(span.data) >= sleeve.NAME_SIZE:
            return [self._sleeve(span, depth)]
        return []

    def _vxlan(self, span: Span, depth: int) -> Layer:
        try:
            header = headers.read_vxlan(span)
        except WireError as error:
            return span.opaque(str(error))
        return header.carrying(self._frame(header.payload, depth + 1))

    def _sleeve(self, span: Span, depth: int) -> Layer:
        frames, offset = [], span.offset + sleeve.NAME_SIZE
        for each in sleeve.parse_frames(span.data[sleeve.NAME_SIZE :]):
            src, dst = format_mac(each.source), format_mac(each.destination)
            part = Span(each.emit(), offset)
            header = part.layer(
                "sleeve frame", f"{src} > {dst}", sleeve.FRAME_HEADER, src=src, dst=dst
            )
            frames.append(header.carrying(self._frame(header.payload, depth + 1)))
            offset += header.length
        # Nothing marks ciphertext, but its lengths do not add up.
        encrypted = offset != span.offset + len(span.data)
        sender = format_mac(span.data[: sleeve.NAME_SIZE])
        summary = f"from {sender}{', encrypted' if encrypted else ''}"
        layer = span.layer("sleeve", summary, sleeve.NAME_SIZE, sender=sender, encrypted=encrypted)
        return layer.carrying() if encrypted else layer.carrying(*frames)

    def _contents(self, transport: Layer) -> list[Layer]:
        """Return the messages in the payload of TCP or UDP."""
        if self._headers_only:
            return []
        span, ports, name = transport.payload, ports_of(transport), transport.protocol.lower()
        if messages := parse_messages(self._parsers, name, ports, span.data):
            return [_message_layer(span, each) for each in messages]
        layer = None
        if name == "udp" and applications.DNS_PORT in ports:
            layer = applications.read_dns(span)
        elif name == "tcp" and applications.HTTP_PORTS.intersection(ports):
            layer = applications.read_http(span)
        return [] if layer is None else [layer]


HEADERS: Final = Dissector(headers_only=True)


def ports_of(transport: Layer) -> tuple[int, int]:
    """Return the source and destination port of a TCP or UDP layer."""
    return transport.fields["src_port"], transport.fields["dst_port"]


def looks_like_vxlan(payload: bytes) -> bool:
    """Recognize VXLAN by its contents, because each pod network can choose its port."""
    ethertype = ethernet.ethertype(payload[vxlan.HEADER_LEN :])
    has_frame = ethertype in ethernet.IP_ETHERTYPES or ethertype == ethernet.ETHERTYPE_ARP
    return has_frame and vxlan.has_header(payload)


def _message_layer(span: Span, message: ProtocolMessage) -> Layer:
    protocol = field_text(message.protocol)
    layer = span.layer(protocol, str(message).removeprefix(f"{protocol} "), len(span.data))
    return layer._replace(fields=message.fields, message=message)
