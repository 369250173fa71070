"""One-line descriptions of packets in the format of ``tcpdump -n``."""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_ip, format_mac
from podwire.emulator.net.wire import arp, icmpv4, ip, ipv4, ipv6, tcp, udp, vxlan
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, IP_ETHERTYPES, Frame

VXLAN_PORTS: Final = (vxlan.PORT_LINUX, vxlan.PORT_IANA)
# Tunnels in tunnels are described this deep; a forged packet could nest hundreds.
MAX_DEPTH: Final = 4

_FLAG_LETTERS: Final = (
    *((tcp.FIN, "F"), (tcp.SYN, "S"), (tcp.RST, "R"), (tcp.PSH, "P"), (tcp.ACK, ".")),
    *((tcp.URG, "U"), (tcp.ECE, "E"), (tcp.CWR, "W")),
)


class Transport(NamedTuple):
    """The addresses of a packet of either family, and what follows its IP headers."""

    src: int
    dst: int
    proto: int
    payload: bytes

    @classmethod
    def of(cls, data: bytes) -> Transport:
        """Read a valid packet."""
        at, _, _, proto, src, dst = ip.fields(data)
        return cls(src, dst, proto, data[at : ip.total_length(data)])


def describe_frame(data: bytes, *, depth: int = 0) -> str:
    """Return one line for an Ethernet frame; malformed ones are named, never raised."""
    try:
        frame = Frame.parse(data)
        if frame.ethertype == ETHERTYPE_ARP:
            return _arp(frame.payload)
        if frame.ethertype in IP_ETHERTYPES:
            return describe_packet(frame.payload, depth=depth)
    except WireError as error:
        return f"[|ether] {error}"
    return (
        f"{format_mac(frame.src)} > {format_mac(frame.dst)}, ethertype {frame.ethertype:#06x},"
        f" length {len(data)}"
    )


def _arp(data: bytes) -> str:
    message = arp.Arp.parse(data)
    sender, target = format_ip(message.sender_ip), format_ip(message.target_ip)
    if message.op == arp.REQUEST:
        return f"ARP, Request who-has {target} tell {sender}, length {len(data)}"
    if message.op == arp.REPLY:
        return f"ARP, Reply {sender} is-at {format_mac(message.sender_mac)}, length {len(data)}"
    return f"ARP, op {message.op}, length {len(data)}"


def describe_packet(data: bytes, *, depth: int = 0) -> str:
    """Return the line of an IP packet, e.g. ``IP 10.2.1.2 > 10.2.2.2: ICMP echo request …``."""
    name = "IP6" if ip.is_ipv6(data) else "IP"
    try:
        start, rest = describe_layers(ip.validate(data), depth=depth)
    except WireError as error:
        return f"[|{name.lower()}] {error}"
    return f"{name} {start}{rest}".partition("\n")[0]


def describe_layers(data: bytes, *, depth: int = 0, verbose: int = 0) -> tuple[str, str]:
    """Return the text of a valid packet up to its ports, and that of its transport layer.

    ``verbose`` counts ``-v``, for ICMPv6 and extension headers.
    """
    packet = Transport.of(data)
    src, dst = format_ip(packet.src), format_ip(packet.dst)
    start, extensions, is_ipv6 = f"{src} > {dst}: ", "", ip.is_ipv6(data)
    if is_ipv6:
        from podwire.emulator.net.wire import describe_ipv6  # clusters of IPv4 never load it

        extensions = " ".join(describe_ipv6.extension_words(data, verbose))
    if ip.is_later_fragment(data):
        return start, extensions or f"ip-proto-{packet.proto}"
    start += extensions and f"{extensions} "
    try:
        if packet.proto in (tcp.PROTO, udp.PROTO):
            text = _tcp(packet) if packet.proto == tcp.PROTO else _udp(packet, depth)
            sport, dport = ip.PORTS.unpack_from(packet.payload)
            if extensions:
                return f"{start}{sport} > {dport}: ", text
            return f"{src}.{sport} > {dst}.{dport}: ", text
        if is_ipv6 and packet.proto == ipv6.ICMP:
            return start, describe_ipv6.icmp_text(packet.payload, verbose)
        if packet.proto == ipv4.ICMP:
            return start, _icmp(packet.payload)
    except WireError as error:
        return start, f"[|{_PROTO_NAMES.get(packet.proto, '')}] {error}"
    if packet.proto == 4 and depth < MAX_DEPTH:
        return start, describe_packet(packet.payload, depth=depth + 1)
    if is_ipv6 and packet.proto == ipv6.NO_NEXT_HEADER:
        return start, "no next header"
    return start, f"{' ' if is_ipv6 else ''}ip-proto-{packet.proto} {len(packet.payload)}"


_PROTO_NAMES: Final = {1: "icmp", tcp.PROTO: "tcp", udp.PROTO: "udp", ipv6.ICMP: "icmp6"}


def flag_letters(flags: int) -> str:
    """Return TCP's flags as tcpdump prints them."""
    return "".join(letter for bit, letter in _FLAG_LETTERS if flags & bit) or "none"


def _tcp(packet: Transport) -> str:
    segment = tcp.Tcp.parse(packet.payload, packet.src, packet.dst, verify=False)
    letters = flag_letters(segment.flags)
    size = len(segment.payload)
    text = f"Flags [{letters}]"
    if size or segment.flags & (tcp.SYN | tcp.FIN | tcp.RST):
        text += f", seq {segment.seq}"
        if size:
            text += f":{(segment.seq + size) & 0xFFFFFFFF}"
    if segment.flags & tcp.ACK:
        text += f", ack {segment.ack}"
    text += f", win {segment.window}"
    options = _tcp_options(packet.payload[20 : (packet.payload[12] >> 4) * 4])
    if options:
        text += f", options [{options}]"
    return f"{text}, length {size}"


def _tcp_options(data: bytes) -> str:
    out: list[str] = []
    position = 0
    while position < len(data):
        kind = data[position]
        if kind == tcp.OPT_END:
            out.append("eol")
            break
        if kind == tcp.OPT_NOP:
            out.append("nop")
            position += 1
            continue
        length = data[position + 1] if position + 1 < len(data) else 0
        if length < 2 or position + length > len(data):
            out.append(f"unknown-{kind}")
            break
        one = tcp.Options.parse(data[position : position + length])
        match kind:
            case tcp.OPT_MSS if one.mss is not None:
                out.append(f"mss {one.mss}")
            case tcp.OPT_WSCALE if one.wscale is not None:
                out.append(f"wscale {one.wscale}")
            case tcp.OPT_SACK_OK:
                out.append("sackOK")
            case tcp.OPT_SACK:
                edges = "".join(f"{{{left}:{right}}}" for left, right in one.sack)
                out.append(f"sack {len(one.sack)} {edges}")
            case tcp.OPT_TIMESTAMPS if one.timestamps is not None:
                out.append(f"TS val {one.timestamps.value} ecr {one.timestamps.echo}")
            case _:
                out.append(f"unknown-{kind} 0x{data[position + 2 : position + length].hex()}")
        position += length
    return ",".join(out)


def _udp(packet: Transport, depth: int) -> str:
    datagram = packet.payload
    if len(datagram) < udp.HEADER_LEN:
        raise WireError(f"truncated UDP header: {len(datagram)} bytes of {udp.HEADER_LEN}")
    dport = int.from_bytes(datagram[2:4], "big")
    size = int.from_bytes(datagram[4:6], "big") - udp.HEADER_LEN
    if dport in VXLAN_PORTS and depth < MAX_DEPTH:
        outer = vxlan.Vxlan.parse(datagram[udp.HEADER_LEN :])
        inner = describe_frame(outer.frame, depth=depth + 1)
        return f"VXLAN, flags [I] (0x08), vni {outer.vni}: {inner}"
    return f"UDP, length {size}"


def _icmp(data: bytes) -> str:
    if len(data) < icmpv4.HEADER_LEN:
        raise WireError(f"truncated ICMP header: {len(data)} bytes of {icmpv4.HEADER_LEN}")
    kind, code = data[0], data[1]
    tail = f", length {len(data)}"
    if kind in (icmpv4.ECHO_REQUEST, icmpv4.ECHO_REPLY):
        word = "request" if kind == icmpv4.ECHO_REQUEST else "reply"
        ident, seq = int.from_bytes(data[4:6], "big"), int.from_bytes(data[6:8], "big")
        return f"ICMP echo {word}, id {ident}, seq {seq}{tail}"
    if kind == icmpv4.TIME_EXCEEDED:
        if code == icmpv4.TTL:
            return f"ICMP time exceeded in-transit{tail}"
        return f"ICMP ip reassembly time exceeded{tail}"
    if kind == icmpv4.UNREACHABLE:
        return f"ICMP {_unreachable(code, data)}{tail}"
    return f"ICMP type-#{kind} code {code}{tail}"


def _unreachable(code: int, data: bytes) -> str:
    quoted = data[icmpv4.HEADER_LEN :]
    if len(quoted) < 20:
        return f"unreachable #{code}"
    dst = format_ip(int.from_bytes(quoted[16:20], "big"))
    proto = quoted[9]
    match code:
        case icmpv4.NET:
            return f"net {dst} unreachable"
        case icmpv4.HOST:
            return f"host {dst} unreachable"
        case icmpv4.PROTOCOL:
            return f"{dst} protocol {proto} unreachable"
        case icmpv4.PORT:
            start = (quoted[0] & 15) * 4
            port = int.from_bytes(quoted[start + 2 : start + 4], "big")
            name = _PROTO_NAMES.get(proto, f"protocol {proto}")
            return f"{dst} {name} port {port} unreachable"
        case icmpv4.FRAG_NEEDED:
            mtu = int.from_bytes(data[6:8], "big")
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
