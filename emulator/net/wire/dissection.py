"""Finds the IP packets in a real datagram between two nodes, and the tunnels around them."""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_ip, join_host_port
from podwire.emulator.net.wire import (
    ethernet,
    icmpv4,
    icmpv6,
    ip,
    ipv4,
    ipv6,
    marked_frame,
    sleeve,
    tcp,
    udp,
    vxlan,
)
from podwire.emulator.net.wire.describe import MAX_DEPTH, flag_letters

_IPV4_IN_IP: Final = 4
_IPV6_IN_IP: Final = 41
_TUNNEL_NAMES: Final = {_IPV4_IN_IP: "IP in IP", _IPV6_IN_IP: "IPv6 in IP"}
_ICMP_NAMES: Final = {ipv4.ICMP: "ICMP", ipv6.ICMP: "ICMPv6"}
_ECHOES: Final = {
    (ipv4.ICMP, icmpv4.ECHO_REQUEST): "echo request",
    (ipv4.ICMP, icmpv4.ECHO_REPLY): "echo reply",
    (ipv6.ICMP, icmpv6.ECHO_REQUEST): "echo request",
    (ipv6.ICMP, icmpv6.ECHO_REPLY): "echo reply",
}
_VXLAN_HEADER_LEN: Final = len(vxlan.header(0))
ENCRYPTED_SLEEVE: Final = "UDP, Weave sleeve, encrypted"


class Header(NamedTuple):
    """An IP header and what follows it; a port of 0 is absent."""

    source: int
    destination: int
    protocol: int
    summary: str
    source_port: int = 0
    destination_port: int = 0
    # Distinguishes the runs of ping.
    echo_id: int = 0
    # The ports of the packet that an ICMP error is about.
    quoted_ports: tuple[int, ...] = ()

    def __str__(self) -> str:
        source = _endpoint(self.source, self.source_port)
        return f"{source} > {_endpoint(self.destination, self.destination_port)} {self.summary}"


# The headers of one packet, from the innermost to the outermost.
Headers = tuple[Header, ...]


def _endpoint(address: int, port: int) -> str:
    return join_host_port(format_ip(address), port) if port else format_ip(address)


def dissect(datagram: bytes) -> list[Headers]:
    """Return the packets of a datagram; none for ARP, neighbor discovery or invalid data.

    A real VXLAN datagram does not contain its emulated outer header, whose addresses are then 0.
    """
    try:
        if datagram.startswith(marked_frame.MARK):
            return _of_frame(marked_frame.parse(datagram)[1].emit(), ())
        if _is_vxlan(datagram):
            return _of_vxlan(datagram, Header(0, 0, udp.PROTO, "UDP"), ())
        return _of_packet(datagram, ())
    except WireError:
        return []


def _is_vxlan(payload: bytes) -> bool:
    """Recognize VXLAN by its contents, because each pod network can choose its port."""
    ethertype = ethernet.ethertype(payload[_VXLAN_HEADER_LEN:])
    has_frame = ethertype in ethernet.IP_ETHERTYPES or ethertype == ethernet.ETHERTYPE_ARP
    return has_frame and vxlan.has_header(payload)


def _of_frame(frame: bytes, outer: Headers) -> list[Headers]:
    if ethernet.ethertype(frame) not in ethernet.IP_ETHERTYPES:
        return []
    return _of_packet(frame[ethernet.HEADER_LEN :], outer)


def _of_packet(packet: bytes, outer: Headers) -> list[Headers]:
    # The packet can be truncated: it may be inside the first fragment of a tunnel's packet.
    if len(outer) > MAX_DEPTH or not ip.has_header(packet) or ip.is_later_fragment(packet):
        return []
    if ip.is_ipv6(packet) and marked_frame.ndp_target(packet)[0]:
        return []
    start, _, _, protocol, source, destination = ip.fields(packet)
    header, payload = Header(source, destination, protocol, f"protocol {protocol}"), packet[start:]
    if protocol in _TUNNEL_NAMES:
        return _of_packet(payload, (header._replace(summary=_TUNNEL_NAMES[protocol]), *outer))
    header = _with_transport(header, payload)
    if protocol == udp.PROTO:
        data = payload[udp.HEADER_LEN :]
        if _is_vxlan(data):
            return _of_vxlan(data, header, outer)
        if header.source_port == header.destination_port == sleeve.PORT and not outer:
            return [] if ip.is_fragment(packet) else _of_sleeve(data, header)
    return [(header, *outer)]


def _with_transport(header: Header, payload: bytes) -> Header:
    """Add the ports and the summary of TCP, UDP or ICMP."""
    if len(payload) < udp.HEADER_LEN:
        return header
    if name := _ICMP_NAMES.get(header.protocol):
        kind, code, echo_id = payload[0], payload[1], int.from_bytes(payload[4:6], "big")
        if echo := _ECHOES.get((header.protocol, kind)):
            return header._replace(summary=f"{name} {echo}", echo_id=echo_id)
        quoted = payload[icmpv4.HEADER_LEN :]
        ports = (ip.ports(quoted) if ip.has_header(quoted) else None) or ()
        return header._replace(summary=f"{name} type {kind}, code {code}", quoted_ports=ports)
    if header.protocol == tcp.PROTO:
        segment = tcp.Tcp.parse(payload, header.source, header.destination, verify=False)
        summary = f"TCP [{flag_letters(segment.flags)}]"
    elif header.protocol == udp.PROTO:
        summary = "UDP"
    else:
        return header
    source, destination = ip.PORTS.unpack_from(payload)
    return header._replace(summary=summary, source_port=source, destination_port=destination)


def _of_vxlan(payload: bytes, header: Header, outer: Headers) -> list[Headers]:
    message = vxlan.Vxlan.parse(payload)
    tunnel = header._replace(summary=f"UDP, VXLAN, VNI {message.vni}")
    return _of_frame(message.frame, (tunnel, *outer))


def _of_sleeve(payload: bytes, header: Header) -> list[Headers]:
    body = payload[sleeve.NAME_SIZE :]
    frames = [each.frame for each in sleeve.parse_frames(body)]
    if sum(sleeve.FRAME_HEADER + len(frame) for frame in frames) != len(body):
        return [(header._replace(summary=ENCRYPTED_SLEEVE),)]
    tunnel = header._replace(summary="UDP, Weave sleeve")
    return [packet for frame in frames for packet in _of_frame(frame, (tunnel,))]
