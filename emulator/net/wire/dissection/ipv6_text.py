"""tcpdump's text for IPv6 headers, extension headers, ICMPv6 and neighbor discovery.

``verbose`` counts ``-v``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip, format_mac, unpack_ip
from podwire.emulator.net.wire import icmpv6, ip, ipv6
from podwire.emulator.net.wire.ipv4 import TCP, UDP

if TYPE_CHECKING:
    from podwire.emulator.net.wire.dissection.layer import Layer

_NEXT_HEADERS: Final = {
    ipv6.HOP_BY_HOP: "Options", 4: "IPIP", TCP: "TCP", UDP: "UDP", 41: "IPv6",
    ipv6.ROUTING: "Routing", ipv6.FRAGMENT: "Fragment", ipv6.ICMP: "ICMPv6", 132: "SCTP",
}  # fmt: skip
_UNREACHABLE: Final = {
    icmpv6.NO_ROUTE: "unreachable route",
    icmpv6.ADMIN_PROHIBITED: " unreachable prohibited",
    icmpv6.BEYOND_SCOPE: "beyond scope",
    icmpv6.ADDRESS: "unreachable address",
}
_PROBLEMS: Final = ("erroneous", "next header", "option", "incomplete header chain")
# The name of each message of neighbor discovery, and where its options start.
_DISCOVERY: Final = {
    icmpv6.ROUTER_SOLICITATION: ("router solicitation", 8),
    icmpv6.NEIGHBOR_SOLICITATION: ("neighbor solicitation", 24),
    icmpv6.NEIGHBOR_ADVERTISEMENT: ("neighbor advertisement", 24),
}
_FLAGS: Final = ((0x80, "router"), (0x40, "solicited"), (0x20, "override"))
_MAC_OPTIONS: Final = {1: "source link-address", 2: "destination link-address"}
_HEX_ROW: Final = 16


def header_text(packet: Layer) -> str:
    """Describe the fixed header, as ``-v`` does."""
    fields, following = packet.fields, ipv6.first_next_header(packet.data)
    text = f"class {fields['tos']:#04x}, " if fields["tos"] else ""
    text += f"flowlabel {fields['flow_label']:#07x}, " if fields["flow_label"] else ""
    text += f"hlim {fields['ttl']}, next-header {_NEXT_HEADERS.get(following, 'unknown')}"
    return f"({text} ({following}) payload length: {fields['length'] - ipv6.HEADER_LEN})"


def extension_words(packet: Layer, verbose: int) -> list[str]:
    """Describe each extension header of a packet."""
    words, data = [], packet.data
    at, kind, end = ipv6.HEADER_LEN, ipv6.first_next_header(data), packet.header_length
    while at < end:
        size = ipv6.FRAGMENT_HEADER_LEN if kind == ipv6.FRAGMENT else (data[at + 1] + 1) * 8
        if kind == ipv6.FRAGMENT:
            ident = f"0x{data[at + 4 : at + 8].hex()}:" if verbose else ""
            offset = (data[at + 2] << 8 | data[at + 3]) & 0xFFF8
            words.append(f"frag ({ident}{offset}|{len(data) - at - size})")
        elif kind == ipv6.ROUTING:
            words.append(f"RT6 (len={data[at + 1]}, type={data[at + 2]}, segleft={data[at + 3]})")
        else:
            words.append("HBH" if kind == ipv6.HOP_BY_HOP else "DSTOPT")
            words += _option_words(data[at + 2 : at + size]) if verbose else []
        at, kind = at + size, data[at]
    return words


def _option_words(data: bytes) -> list[str]:
    words, at = [], 0
    while at < len(data):
        kind = data[at]
        size = data[at + 1] if kind and at + 1 < len(data) else 0
        known = {0: "pad1", 1: "padn", 5: f"rtalert: 0x{data[at + 2 : at + 4].hex()}"}
        words.append(f"({known.get(kind, f'opt_type {kind:#04x}: len={size}')})")
        at += 2 + size if kind else 1
    return words


def icmp_text(icmp: Layer, verbose: int) -> str:
    """Describe an ICMPv6 message."""
    data, fields = icmp.data, icmp.fields
    kind, code = fields["type"], fields["code"]
    length = f", length {len(data)}"
    tail = "" if verbose else length
    if kind in _DISCOVERY:
        name, start = _DISCOVERY[kind]
        if len(data) < start:
            return f"ICMP6, {name} [|icmp6]"
        text = _target(data, verbose)
        if not verbose:
            return f"ICMP6, {name}{text}{length}"
        return f"ICMP6, {name}{length}{text}{_discovery_options(data[start:], verbose)}"
    match kind:
        case icmpv6.ECHO_REQUEST | icmpv6.ECHO_REPLY:
            text = f"{icmp.summary}, id {fields['id']}, seq {fields['seq']}"
        case icmpv6.UNREACHABLE:
            return f"ICMP6, destination unreachable, {_unreachable(icmp, verbose, tail)}"
        case icmpv6.PACKET_TOO_BIG:
            text = f"packet too big, mtu {fields['mtu']}"
        case icmpv6.TIME_EXCEEDED if code == icmpv6.HOP_LIMIT and (quoted := icmp.child("IPv6")):
            text = f"time exceeded in-transit for {quoted.fields['dst']}"
        case icmpv6.TIME_EXCEEDED:
            why = " (reassembly)" if code == icmpv6.REASSEMBLY else f", unknown code ({code})"
            text = f"time exceeded in-transit{why}"
        case icmpv6.PARAMETER_PROBLEM if code < len(_PROBLEMS):
            text = f"parameter problem, {_PROBLEMS[code]} - octet {fields['pointer']}"
        case icmpv6.PARAMETER_PROBLEM:
            text = f"parameter problem, code-#{code}"
        case _:
            rows = "" if verbose > 1 else hex_rows(data)
            return f"ICMP6, unknown icmp6 type ({kind}){length}{rows}"
    return f"ICMP6, {text}{tail}"


def _unreachable(icmp: Layer, verbose: int, tail: str) -> str:
    code, quoted = icmp.fields["code"], icmp.child("IPv6")
    if code > icmpv6.PORT:
        return f"unknown unreach code ({code}){tail if verbose > 1 else hex_rows(icmp.data)}"
    name = _UNREACHABLE.get(code, "unreachable port")
    if quoted is None:
        return f"{name} [|icmp6]"
    dst = quoted.fields["dst"]
    if code == icmpv6.BEYOND_SCOPE:
        return f"{name} {dst}, source address {quoted.fields['src']}{tail}"
    if code != icmpv6.PORT:
        return f"{name} {dst}{tail}"
    proto, ports = quoted.fields["protocol"], ip.ports(quoted.data)
    if proto not in (TCP, UDP) or ports is None:
        return f"{name} [|icmp6]"
    return f"{name}, {dst} {'tcp' if proto == TCP else 'udp'} port {ports[1]}{tail}"


def _target(data: bytes, verbose: int) -> str:
    if data[0] == icmpv6.ROUTER_SOLICITATION:
        return ""
    target = format_ip(unpack_ip(data[8:24]))
    if data[0] == icmpv6.NEIGHBOR_SOLICITATION:
        return f", who has {target}"
    flags = ", ".join(name for bit, name in _FLAGS if data[4] & bit) or "none"
    return f", tgt is {target}" + (f", Flags [{flags}]" if verbose else "")


def _discovery_options(data: bytes, verbose: int) -> str:
    text, at = "", 0
    while at < len(data):
        kind, size = data[at], data[at + 1] * 8 if at + 1 < len(data) else 0
        if not size or at + size > len(data):
            return f"{text} [|icmp6]"
        value, name = data[at + 2 : at + size], _MAC_OPTIONS.get(kind, "unknown")
        text += f"\n\t  {name} option ({kind}), length {size} ({size // 8}): "
        text += format_mac(value) if kind in _MAC_OPTIONS else ""
        if verbose > 1 or kind not in _MAC_OPTIONS:
            text += hex_rows(value, "\t    " if verbose > 1 else "\t  ")
        at += size
    return text


def hex_rows(data: bytes, indent: str = "\t") -> str:
    """Return the lines with which tcpdump shows a value that it does not decode."""
    rows = ((at, data[at : at + _HEX_ROW]) for at in range(0, len(data), _HEX_ROW))
    return "".join(f"\n{indent}0x{at:04x}:  {row.hex(' ', -2)}" for at, row in rows)
