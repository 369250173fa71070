"""Formats a packet for the kernel log, as LOG and TRACE do (net/netfilter/nf_log_syslog.c)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX, format_ip, pack_ip
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.netfilter.conntrack.connection import is_icmp_error
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP
from podwire.emulator.net.wire import icmpv4, ip, ipv4, ipv6, tcp, udp

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Packet

# NF_LOG_* of linux/netfilter/nf_log.h.
TCP_SEQUENCE, TCP_OPTIONS, IP_OPTIONS, UID = 1, 2, 4, 8
_TCP_FLAGS: Final = ("CWR", "ECE", "URG", "ACK", "PSH", "RST", "SYN", "FIN")
_ICMP_NAMES: Final = {ICMP: "ICMP", ICMPV6: "ICMPv6"}
_FRAGMENT_FLAGS: Final = (("CE", 0x8000), ("DF", 0x4000), ("MF", 0x2000))


def describe_packet(
    packet: Packet, in_dev: str, out_dev: str, flags: int, owner: tuple[int, int] | None
) -> str:
    """Return the text after the prefix; ``owner`` is the user and group to show."""
    words = [f"IN={in_dev or packet.in_dev} OUT={out_dev}"]
    if packet.physdev_in:
        words.append(f"PHYSIN={packet.physdev_in}")
    words += _ip_words(packet, flags, is_quoted=False)
    if owner is not None:
        words.append(f"UID={owner[0]} GID={owner[1]}")
    if packet.mark:
        words.append(f"MARK={packet.mark:#x}")
    return " ".join(words) + " "


def kernel_address(address: int) -> str:
    """Format an address as the kernel's log and /proc do: IPv6 with all its digits."""
    return pack_ip(address).hex(":", 2) if address > IP_MAX else format_ip(address)


def _ipv4_header_words(packet: Packet, flags: int) -> list[str]:
    data, at, tos = packet.data, packet.header_len, ipv4.tos_of(packet.data)
    words = [
        f"TOS=0x{tos & 0x1E:02X} PREC=0x{tos & 0xE0:02X} TTL={packet.ttl} ID={ipv4.ident_of(data)}",
        *(name for name, bit in _FRAGMENT_FLAGS if packet.frag & bit),
    ]
    if offset := packet.frag & ipv4.OFFSET_MASK:
        words.append(f"FRAG:{offset}")
    if flags & IP_OPTIONS and at > ipv4.HEADER_LEN:
        words.append(f"OPT ({data[ipv4.HEADER_LEN : at].hex().upper()})")
    return words


def _ipv6_header_words(packet: Packet, flags: int) -> list[str]:
    data = packet.data
    words = [f"TC={ip.tos_of(data)} HOPLIMIT={packet.ttl} FLOWLBL={ipv6.flow_label(data)}"]
    if (fragment := ipv6.fragment_of(data)) is not None:
        ident, _, more = fragment
        offset = (packet.frag & ipv4.OFFSET_MASK) * 8
        text = f"FRAG:{offset} {'INCOMPLETE ' if more else ''}ID:{ident:08x}"
        words.append(f"OPT ( {text} )" if flags & IP_OPTIONS else text)
    return words


def _ip_words(packet: Packet, flags: int, *, is_quoted: bool) -> list[str]:
    data, at, family = packet.data, packet.header_len, family_of(packet.src)
    words = [
        f"SRC={kernel_address(packet.src)} DST={kernel_address(packet.dst)}",
        f"LEN={ip.total_length(data)}",
        *(_ipv4_header_words if family.version == 4 else _ipv6_header_words)(packet, flags),
    ]
    offset, icmp = packet.frag & ipv4.OFFSET_MASK, family.icmp_proto
    name = {TCP: "TCP", UDP: "UDP", icmp: _ICMP_NAMES[icmp]}.get(packet.proto)
    words.append(f"PROTO={name or packet.proto}")
    if offset or name is None:
        return words
    if packet.payload_len < (tcp.HEADER_LEN if packet.proto == TCP else udp.HEADER_LEN):
        return [*words, f"INCOMPLETE [{packet.payload_len} bytes]"]
    if packet.proto == icmp:
        return words + _icmp_words(packet, flags, is_quoted=is_quoted)
    words.append(f"SPT={packet.sport} DPT={packet.dport}")
    if packet.proto == UDP:
        return [*words, f"LEN={udp.length_of(data, at)}"]
    return words + _tcp_words(data, at, flags)


def _tcp_words(data: bytes, at: int, flags: int) -> list[str]:
    words = []
    if flags & TCP_SEQUENCE:
        words.append(f"SEQ={tcp.seq_of(data, at)} ACK={tcp.ack_of(data, at)}")
    reserved, window, urgent = tcp.other_fields(data, at)
    words.append(f"WINDOW={window} RES=0x{reserved << 2:02x}")
    words += [name for n, name in enumerate(_TCP_FLAGS) if tcp.flags_of(data, at) & 0x80 >> n]
    words.append(f"URGP={urgent}")
    options = data[at + tcp.HEADER_LEN : at + tcp.header_length(data, at)]
    if flags & TCP_OPTIONS and options:
        words.append(f"OPT ({options.hex().upper()})")
    return words


def _icmp_words(packet: Packet, flags: int, *, is_quoted: bool) -> list[str]:
    data, at, family = packet.data, packet.header_len, family_of(packet.src)
    kind, code = icmpv4.type_and_code(data, at)
    words = [f"TYPE={kind} CODE={code}"]
    if kind in (family.echo_request, family.echo_reply):
        words.append(f"ID={icmpv4.ident_of(data, at)} SEQ={icmpv4.seq_of(data, at)}")
    elif is_icmp_error(packet) and not is_quoted:
        if (quoted := packet.quoted()) is not None:
            words.append(f"[{' '.join(_ip_words(quoted, flags, is_quoted=True))} ]")
        if (mtu := family.next_hop_mtu(data, at)) is not None:
            words.append(f"MTU={mtu}")
    return words
