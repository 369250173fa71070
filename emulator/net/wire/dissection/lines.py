"""Formats layers as one line in the format of ``tcpdump -n``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.wire import icmpv4, ip, ipip, ipv4, ipv6, udp, vxlan
from podwire.emulator.net.wire.dissection.dissector import HEADERS, ports_of
from podwire.emulator.net.wire.dissection.layer import IP_VERSIONS, OPAQUE
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, IP_ETHERTYPES

if TYPE_CHECKING:
    from podwire.emulator.net.wire.dissection.layer import Layer

_PROTOCOL_NAMES: Final = {ipv4.ICMP: "icmp", ipv4.TCP: "tcp", ipv4.UDP: "udp", ipv6.ICMP: "icmp6"}
_SEQUENCE_SPACE: Final = 1 << 32


def describe_frame(data: bytes) -> str:
    """Return the line of an Ethernet frame; a malformed one is described too."""
    return _frame_line(HEADERS.frame(data))


def describe_packet(data: bytes) -> str:
    """Return the line of an IP packet, e.g. ``IP 10.2.1.2 > 10.2.2.2: ICMP echo request …``."""
    return _packet_line(HEADERS.packet(data))


def describe(layer: Layer) -> str:
    """Return the line of a dissected frame, packet or real datagram."""
    if layer.protocol == "VXLAN":
        return f"{vxlan_text(layer)}: {_frame_line(layer.children[0])}"
    return _frame_line(layer) if layer.protocol == "Ethernet" else _packet_line(layer)


def _frame_line(frame: Layer) -> str:
    if frame.error:
        return f"[|ether] {frame.error}"
    ethertype = frame.fields["ethertype"]
    if ethertype in IP_ETHERTYPES:
        return _packet_line(frame.children[0])
    if ethertype == ETHERTYPE_ARP:
        (arp,) = frame.children
        return f"[|ether] {arp.error}" if arp.error else f"ARP, {arp.summary}, length {arp.length}"
    return f"{frame.summary}, ethertype {ethertype:#06x}, length {frame.length}"


def _packet_line(packet: Layer) -> str:
    name = "IP6" if ip.is_ipv6(packet.data) else "IP"
    if packet.error:
        return f"[|{name.lower()}] {packet.error}"
    start, rest = packet_parts(packet)
    return f"{name} {start}{rest}".partition("\n")[0]


def packet_parts(packet: Layer, verbose: int = 0) -> tuple[str, str]:
    """Return the text of an IP layer up to its ports, and that of its transport layer.

    ``verbose`` counts ``-v``, for ICMPv6 and extension headers.
    """
    (upper,) = packet.children
    number, is_ipv6 = packet.fields["protocol"], packet.protocol == "IPv6"
    start, extensions = f"{packet.summary}: ", ""
    if is_ipv6:
        from podwire.emulator.net.wire.dissection import ipv6_text  # clusters of IPv4 never load it

        extensions = " ".join(ipv6_text.extension_words(packet, verbose))
    if packet.fields["fragment_offset"]:
        return start, extensions or f"ip-proto-{number}"
    start += extensions and f"{extensions} "
    if number == ipip.PROTO and (upper.error or upper.protocol != OPAQUE):
        return start, _packet_line(upper)
    if number in _PROTOCOL_NAMES and (error := _transport_error(upper)):
        return start, f"[|{_PROTOCOL_NAMES[number]}] {error}"
    if upper.protocol in ("TCP", "UDP"):
        text = tcp_text(upper) if upper.protocol == "TCP" else _udp_text(upper)
        source, destination = ports_of(upper)
        if extensions:
            return f"{start}{source} > {destination}: ", text
        return f"{packet.fields['src']}.{source} > {packet.fields['dst']}.{destination}: ", text
    if upper.protocol == "ICMPv6":
        return start, ipv6_text.icmp_text(upper, verbose)
    if upper.protocol == "ICMP":
        return start, f"ICMP {_icmp_text(upper)}, length {upper.length}"
    if is_ipv6 and number == ipv6.NO_NEXT_HEADER:
        return start, "no next header"
    return start, f"{' ' if is_ipv6 else ''}ip-proto-{number} {upper.length}"


def has_vxlan_port(transport: Layer) -> bool:
    """Return whether tcpdump expects VXLAN in a layer; it goes by the port alone."""
    return transport.protocol == "UDP" and transport.fields["dst_port"] in vxlan.PORTS


def _transport_error(transport: Layer) -> str:
    if has_vxlan_port(transport) and transport.children:
        return transport.children[0].error
    return transport.error


def tcp_text(
    segment: Layer, *, checksum: str = "", always_seq: bool = False, first: tuple[int, int] = (0, 0)
) -> str:
    """Format a TCP layer, with its sequence and acknowledgment number relative to ``first``."""
    fields, size = segment.fields, segment.length - segment.header_length
    text = f"Flags [{fields['flags']}]{checksum}"
    if size or always_seq or any(flag in fields["flags"] for flag in "SFR"):
        seq = (fields["seq"] - first[0]) % _SEQUENCE_SPACE
        text += f", seq {seq}:{(seq + size) % _SEQUENCE_SPACE}" if size else f", seq {seq}"
    if "." in fields["flags"]:
        text += f", ack {(fields['ack'] - first[1]) % _SEQUENCE_SPACE}"
    text += f", win {fields['window']}"
    if fields["options"]:
        text += f", options [{','.join(fields['options'])}]"
    return f"{text}, length {size}"


def vxlan_text(header: Layer) -> str:
    """Format a VXLAN layer without its frame."""
    return f"VXLAN, flags [I] (0x08), vni {header.fields['vni']}"


def _udp_text(datagram: Layer) -> str:
    if has_vxlan_port(datagram) and (tunnel := datagram.child("VXLAN")):
        return describe(tunnel)
    return f"UDP, length {datagram.fields['length'] - udp.HEADER_LEN}"


def _icmp_text(icmp: Layer) -> str:
    fields = icmp.fields
    match fields["type"]:
        case icmpv4.ECHO_REQUEST | icmpv4.ECHO_REPLY:
            return f"{icmp.summary}, id {fields['id']}, seq {fields['seq']}"
        case icmpv4.TIME_EXCEEDED if fields["code"] == icmpv4.TTL:
            return "time exceeded in-transit"
        case icmpv4.TIME_EXCEEDED:
            return "ip reassembly time exceeded"
        case icmpv4.UNREACHABLE:
            return _unreachable(icmp)
        case kind:
            return f"type-#{kind} code {fields['code']}"


def _unreachable(icmp: Layer) -> str:
    code, quoted = icmp.fields["code"], icmp.child(*IP_VERSIONS)
    if quoted is None:
        return f"unreachable #{code}"
    dst, proto = quoted.fields["dst"], quoted.fields["protocol"]
    match code:
        case icmpv4.NET:
            return f"net {dst} unreachable"
        case icmpv4.HOST:
            return f"host {dst} unreachable"
        case icmpv4.PROTOCOL:
            return f"{dst} protocol {proto} unreachable"
        case icmpv4.PORT:
            # The quote can end before the transport header does.
            port = int.from_bytes(quoted.payload.data[2:4])
            name = _PROTOCOL_NAMES.get(proto, f"protocol {proto}")
            return f"{dst} {name} port {port} unreachable"
        case icmpv4.FRAG_NEEDED:
            mtu = icmp.fields["mtu"]
            suffix = f" (mtu {mtu})" if mtu else ""
            return f"{dst} unreachable - need to frag{suffix}"
        case icmpv4.NET_PROHIBITED:
            return f"net {dst} unreachable - admin prohibited"
        case icmpv4.HOST_PROHIBITED:
            return f"host {dst} unreachable - admin prohibited"
        case icmpv4.ADMIN_PROHIBITED:
            return f"host {dst} unreachable - admin prohibited filter"
        case _:
            return f"{dst} unreachable - #{code}"
