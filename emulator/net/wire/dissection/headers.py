"""Reads single headers as layers; each reader raises WireError if its header is unusable."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_ip, format_mac
from podwire.emulator.net.wire import arp, ethernet, icmpv4, icmpv6, ip, ipv4, ipv6, tcp, udp, vxlan

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.wire.dissection.layer import Layer, Span

_FLAG_LETTERS: Final = (
    *((tcp.FIN, "F"), (tcp.SYN, "S"), (tcp.RST, "R"), (tcp.PSH, "P"), (tcp.ACK, ".")),
    *((tcp.URG, "U"), (tcp.ECE, "E"), (tcp.CWR, "W")),
)
_ECHOES: Final = {
    ("ICMP", icmpv4.ECHO_REQUEST): "echo request",
    ("ICMP", icmpv4.ECHO_REPLY): "echo reply",
    ("ICMPv6", icmpv6.ECHO_REQUEST): "echo request",
    ("ICMPv6", icmpv6.ECHO_REPLY): "echo reply",
}


def read_ethernet(span: Span) -> Layer:
    """Read an Ethernet header."""
    frame = ethernet.Frame.parse(span.data)
    src, dst = format_mac(frame.src), format_mac(frame.dst)
    fields = {"src": src, "dst": dst, "ethertype": frame.ethertype}
    return span.layer("Ethernet", f"{src} > {dst}", ethernet.HEADER_LEN, **fields)


def read_arp(span: Span) -> Layer:
    """Read an ARP message."""
    message = arp.Arp.parse(span.data)
    sender, target = format_ip(message.sender_ip), format_ip(message.target_ip)
    summaries = {
        arp.REQUEST: f"Request who-has {target} tell {sender}",
        arp.REPLY: f"Reply {sender} is-at {format_mac(message.sender_mac)}",
    }
    return span.layer(
        "ARP",
        summaries.get(message.op, f"op {message.op}"),
        arp.LENGTH,
        operation=message.op,
        sender_mac=format_mac(message.sender_mac),
        sender_ip=sender,
        target_mac=format_mac(message.target_mac),
        target_ip=target,
    )


def read_ip(span: Span) -> Layer:
    """Read an IP header of either version, with its options or extension headers.

    A complete header is read even if the packet is invalid: ICMP errors and the first fragments of
    a tunnel's packets contain truncated ones.
    """
    data, error = span.data, ""
    try:
        data = ip.validate(data)
    except WireError as invalid:
        if not ip.has_header(data):
            raise
        error = str(invalid)
    header_length, fragment, ttl, protocol, source, destination = ip.fields(data)
    src, dst = format_ip(source), format_ip(destination)
    if ip.is_ipv6(data):
        name, own = "IPv6", {"flow_label": ipv6.flow_label(data)}
    else:
        name, own = "IPv4", {"id": ipv4.ident_of(data), "dont_fragment": bool(fragment & ipv4.DF)}
    layer = span.layer(
        name,
        f"{src} > {dst}",
        header_length,
        src=src,
        dst=dst,
        protocol=protocol,
        ttl=ttl,
        tos=ip.tos_of(data),
        length=ip.total_length(data),
        **own,
        more_fragments=bool(fragment & ipv4.MF),
        fragment_offset=(fragment & ipv4.OFFSET_MASK) * 8,
    )
    return layer._replace(data=data, error=error)


def read_icmp(span: Span, name: str) -> Layer:
    """Read a header of "ICMP" or "ICMPv6"."""
    _require(span, name, icmpv4.HEADER_LEN)
    kind, code, high, low = struct.unpack_from("!BB2xHH", span.data)
    fields = {"type": kind, "code": code}
    if echo := _ECHOES.get((name, kind)):
        fields |= {"id": high, "seq": low}
    elif (name, kind, code) == ("ICMP", icmpv4.UNREACHABLE, icmpv4.FRAG_NEEDED):
        fields["mtu"] = low
    elif (name, kind) == ("ICMPv6", icmpv6.PACKET_TOO_BIG):
        fields["mtu"] = high << 16 | low
    elif (name, kind) == ("ICMPv6", icmpv6.PARAMETER_PROBLEM):
        fields["pointer"] = high << 16 | low
    return span.layer(name, echo or f"type {kind}, code {code}", icmpv4.HEADER_LEN, **fields)


def read_udp(span: Span) -> Layer:
    """Read a UDP header."""
    _require(span, "UDP", udp.HEADER_LEN)
    source, destination, length = struct.unpack_from("!HHH", span.data)
    fields = {"src_port": source, "dst_port": destination, "length": length}
    return span.layer("UDP", f"{source} > {destination}", udp.HEADER_LEN, **fields)


def read_vxlan(span: Span) -> Layer:
    """Read a VXLAN header."""
    vni = vxlan.vni_of(span.data)
    return span.layer("VXLAN", f"VNI {vni}", vxlan.HEADER_LEN, vni=vni)


def read_tcp(span: Span) -> Layer:
    """Read a TCP header; its flags and options are in tcpdump's notation."""
    segment = tcp.Tcp.parse(span.data, 0, 0, verify=False)
    header_length, flags = tcp.header_length(span.data, 0), flag_letters(segment.flags)
    return span.layer(
        "TCP",
        f"{segment.sport} > {segment.dport} [{flags}]",
        header_length,
        src_port=segment.sport,
        dst_port=segment.dport,
        seq=segment.seq,
        ack=segment.ack,
        flags=flags,
        window=segment.window,
        options=tuple(_tcp_options(span.data[tcp.HEADER_LEN : header_length])),
    )


def flag_letters(flags: int) -> str:
    """Return TCP's flags as tcpdump prints them."""
    return "".join(letter for bit, letter in _FLAG_LETTERS if flags & bit) or "none"


def _tcp_options(data: bytes) -> Iterator[str]:
    while data:
        kind, length = data[0], int.from_bytes(data[1:2])
        if kind == tcp.OPT_NOP:
            yield "nop"
            data = data[1:]
        elif kind == tcp.OPT_END or not 2 <= length <= len(data):
            yield "eol" if kind == tcp.OPT_END else f"unknown-{kind}"
            return
        else:
            yield _tcp_option(data[:length])
            data = data[length:]


def _tcp_option(data: bytes) -> str:
    option = tcp.Options.parse(data)
    match data[0]:
        case tcp.OPT_MSS if option.mss is not None:
            return f"mss {option.mss}"
        case tcp.OPT_WSCALE if option.wscale is not None:
            return f"wscale {option.wscale}"
        case tcp.OPT_SACK_OK:
            return "sackOK"
        case tcp.OPT_SACK:
            edges = "".join(f"{{{left}:{right}}}" for left, right in option.sack)
            return f"sack {len(option.sack)} {edges}"
        case tcp.OPT_TIMESTAMPS if option.timestamps is not None:
            return f"TS val {option.timestamps.value} ecr {option.timestamps.echo}"
        case kind:
            return f"unknown-{kind} 0x{data[2:].hex()}"


def _require(span: Span, name: str, size: int) -> None:
    if len(span.data) < size:
        raise WireError(f"truncated {name} header: {len(span.data)} bytes of {size}")
