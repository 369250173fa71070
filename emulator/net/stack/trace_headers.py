"""Reads the headers of a traced packet, also inside tunnels and ICMP errors."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, IPIP, TCP, UDP, Packet
from podwire.emulator.net.wire import ethernet, icmpv4, icmpv6, ip, ipv4, tcp, udp, vxlan
from podwire.emulator.net.wire.dissection.headers import flag_letters

if TYPE_CHECKING:
    from podwire.emulator.net.steps import Header

_PROTOCOLS: Final = {TCP: "tcp", UDP: "udp", ICMP: "icmp", ICMPV6: "icmp", IPIP: "ipip"}
_MESSAGES: Final = {
    (ICMP, icmpv4.ECHO_REQUEST): "echo request",
    (ICMP, icmpv4.ECHO_REPLY): "echo reply",
    (ICMP, icmpv4.TIME_EXCEEDED): "time exceeded",
    (ICMP, icmpv4.REDIRECT): "redirect",
    (ICMPV6, icmpv6.ECHO_REQUEST): "echo request",
    (ICMPV6, icmpv6.ECHO_REPLY): "echo reply",
    (ICMPV6, icmpv6.TIME_EXCEEDED): "time exceeded",
    (ICMPV6, icmpv6.PACKET_TOO_BIG): "packet too big",
}
_UNREACHABLE: Final = {
    (ICMP, icmpv4.UNREACHABLE): {
        icmpv4.NET: "net unreachable",
        icmpv4.HOST: "host unreachable",
        icmpv4.PROTOCOL: "protocol unreachable",
        icmpv4.PORT: "port unreachable",
        icmpv4.FRAG_NEEDED: "fragmentation needed",
        icmpv4.NET_PROHIBITED: "net prohibited",
        icmpv4.HOST_PROHIBITED: "host prohibited",
        icmpv4.ADMIN_PROHIBITED: "admin prohibited",
    },
    (ICMPV6, icmpv6.UNREACHABLE): {
        icmpv6.NO_ROUTE: "no route",
        icmpv6.ADMIN_PROHIBITED: "admin prohibited",
        icmpv6.BEYOND_SCOPE: "beyond scope",
        icmpv6.ADDRESS: "address unreachable",
        icmpv6.PORT: "port unreachable",
    },
}


def layers(packet: Packet, mesh_frame: bytes) -> tuple[Packet, Header | None]:
    """Return the packet inside a tunnel and the outer header, or the packet itself and None.

    ``mesh_frame`` is the probe's frame if the packet carries it between Weave peers.
    """
    body = packet.data[packet.header_len :]
    inner, tunnel, vni = b"", "", 0
    if mesh_frame:
        inner, tunnel = mesh_frame[ethernet.HEADER_LEN :], "sleeve"
    elif packet.proto == IPIP and not packet.frag & ipv4.OFFSET_MASK:
        inner, tunnel = body, "ipip"
    elif packet.proto == UDP and vxlan.has_header(body[udp.HEADER_LEN :]):
        datagram = body[udp.HEADER_LEN :]
        inner, tunnel = datagram[vxlan.HEADER_LEN + ethernet.HEADER_LEN :], "vxlan"
        vni = vxlan.vni_of(datagram) if inner else 0
    if not ip.has_header(inner):
        return packet, None
    outer = header_of(packet)
    outer["tunnel"], outer["vni"] = tunnel, vni
    return Packet(inner), outer


def is_error(packet: Packet) -> bool:
    """Whether the packet is an ICMP error."""
    return _is_icmp(packet) and _icmp(packet)[0] in family_of(packet.dst).error_types


def header_of(packet: Packet) -> Header:
    """Return the outermost header of a packet."""
    flags = ""
    if _has(packet, TCP, tcp.HEADER_LEN):
        flags = flag_letters(tcp.flags_of(packet.data, packet.header_len))
    elif _is_icmp(packet):
        flags = icmp_name(packet.proto, *_icmp(packet))
    return {
        "protocol": _PROTOCOLS.get(packet.proto, str(packet.proto)),
        "src": format_ip(packet.src),
        "dst": format_ip(packet.dst),
        "sport": packet.sport,
        "dport": packet.dport,
        "flags": flags,
        "length": ip.total_length(packet.data),
        "ttl": packet.ttl,
        "tunnel": "",
        "vni": 0,
    }


def icmp_name(proto: int, kind: int, code: int) -> str:
    """Return the name of an ICMP or ICMPv6 message."""
    key = (proto, kind)
    name = _UNREACHABLE[key].get(code) if key in _UNREACHABLE else _MESSAGES.get(key)
    return name or f"type {kind} code {code}"


def _has(packet: Packet, proto: int, length: int) -> bool:
    is_first = not packet.frag & ipv4.OFFSET_MASK
    return packet.proto == proto and is_first and packet.payload_len >= length


def _is_icmp(packet: Packet) -> bool:
    return _has(packet, family_of(packet.dst).icmp_proto, icmpv4.HEADER_LEN)


def _icmp(packet: Packet) -> tuple[int, int]:
    return icmpv4.type_and_code(packet.data, packet.header_len)
