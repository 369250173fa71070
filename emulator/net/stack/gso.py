"""GSO and GRO: split outgoing TCP super-segments, and coalesce incoming segments.

Passing each MSS-sized segment through the stack is slow.  A *super-segment* (GSO packet) is one IP
packet with the payload of many segments, ``gso_size`` bytes each, and no valid TCP checksum.  It
passes the stack once, and is split only where single segments are needed.

An IPv6 super-segment has no extension headers.  In VXLAN over IPv6, its UDP checksum is 0.

Source: net/ipv4/tcp_offload.c (tcp_gso_segment, tcp_gro_receive), net/ipv4/af_inet.c.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.packet import IPIP, TCP, UDP
from podwire.emulator.net.wire import ipv4, ipv6, vxlan
from podwire.emulator.net.wire.checksum import checksum
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, ETHERTYPE_IPV6

if TYPE_CHECKING:
    from collections.abc import Sequence

FIN, PSH, ACK, CWR = 0x01, 0x08, 0x10, 0x80
# A super-segment's total length is a 16-bit field (GSO_LEGACY_MAX_SIZE).
MAX_LENGTH: Final = 65535
# The least payload of a segment (TCP_MIN_SND_MSS), which bounds their number.
MIN_SIZE: Final = 48
# VXLAN header and inner Ethernet header: what precedes the inner packet.
VXLAN_PREFIX: Final = vxlan.HEADER_LEN + 14
_UDP_HEADER: Final = 8
# What precedes the inner packet in a whole VXLAN packet without IP options.
VXLAN_OUTER: Final = 20 + _UDP_HEADER + VXLAN_PREFIX
VXLAN_OUTER6: Final = 40 + _UDP_HEADER + VXLAN_PREFIX

_LENGTH_IDENT = struct.Struct("!HH")


def _header_at(data: bytes, at: int) -> tuple[int, int]:
    """Return the length of the IP header at ``data[at]``, and the protocol that follows it."""
    first = data[at]
    return (40, data[at + 6]) if first >> 4 == 6 else ((first & 15) * 4, data[at + 9])


def _address_sum(data: bytes) -> int:
    """Return the share of both addresses in a checksum."""
    return int.from_bytes(data[8:40] if data[0] >> 4 == 6 else data[12:20], "big")


def segments(data: bytes, gso_size: int, prefix: bytes = b"") -> list[bytes]:
    """Split a super-segment into complete IP packets, each with its own headers and checksums.

    ``data`` is an IP packet with a TCP segment; its TCP checksum is ignored.  Each packet is
    preceded by ``prefix``.
    """
    is_ipv4 = data[0] >> 4 == 4
    ip_len = (data[0] & 15) * 4 if is_ipv4 else 40
    tcp_len = (data[ip_len + 12] >> 4) * 4
    start = ip_len + tcp_len
    total = len(data)
    ident = data[4] << 8 | data[5]
    seq = int.from_bytes(data[ip_len + 4 : ip_len + 8], "big")
    flags = data[ip_len + 13]
    # The bytes of the IP header before, between and after the fields that differ.
    head, ip_mid, ip_tail = data[:2], data[6:10], data[12:ip_len]
    if not is_ipv4:
        head, ip_mid, ip_tail = data[:4], b"", data[6:40]
    ports = data[ip_len : ip_len + 4]
    ack_offset = data[ip_len + 8 : ip_len + 13]
    window = data[ip_len + 14 : ip_len + 16]
    tail = data[ip_len + 18 : start]
    # Sums of what every segment shares; the rest is added segment by segment.
    from_bytes = int.from_bytes
    ip_sum = from_bytes(head + ip_mid + ip_tail, "big") % 0xFFFF
    # Pseudo header: addresses, protocol and header length; offset and flags share one word.
    tcp_sum = (
        _address_sum(data)
        + (6 + tcp_len)
        + from_bytes(ports + ack_offset[:4], "big")
        + (ack_offset[4] << 8)
        + from_bytes(window, "big")
        + from_bytes(tail, "big")
    ) % 0xFFFF
    out: list[bytes] = []
    position = start
    while True:
        chunk = data[position : position + gso_size]
        size = len(chunk)
        last = position + size >= total
        length = start + size
        if is_ipv4:
            value = (ip_sum + length + ident) % 0xFFFF
            lengths = _LENGTH_IDENT.pack(length, ident)
            ip_check = ((value or 0xFFFF) ^ 0xFFFF).to_bytes(2, "big")
        else:
            lengths, ip_check = (length - 40).to_bytes(2, "big"), b""
        bits = flags if last else flags & ~(FIN | PSH)
        if position > start:
            bits &= ~CWR
        payload_sum = from_bytes(chunk, "big")
        if size & 1:
            payload_sum <<= 8
        value = (tcp_sum + size + (seq >> 16) + (seq & 0xFFFF) + bits + payload_sum) % 0xFFFF
        check = (value or 0xFFFF) ^ 0xFFFF
        out.append(
            b"".join(
                (
                    prefix + head,
                    lengths,
                    ip_mid,
                    ip_check,
                    ip_tail,
                    ports,
                    seq.to_bytes(4, "big"),
                    ack_offset,
                    bytes((bits,)),
                    window,
                    check.to_bytes(2, "big"),
                    tail,
                    chunk,
                )
            )
        )
        position += size
        if last:
            return out
        ident = (ident + 1) & 0xFFFF
        seq = (seq + size) & 0xFFFFFFFF


def segment_sizes(data: bytes, gso_size: int) -> list[int]:
    """Return the lengths of a super-segment's segments."""
    headers = segment_length(data, 0)
    full, rest = divmod(len(data) - headers, gso_size)
    return [headers + gso_size] * full + ([headers + rest] if rest else [])


def part(data: bytes, gso_size: int, first: int, stop: int) -> tuple[bytes, int]:
    """Return the segments ``first`` to ``stop - 1`` of bare TCP as one packet, and its gso_size."""
    ip_len, start = _header_at(data, 0)[0], segment_length(data, 0)
    begin, end = start + first * gso_size, start + stop * gso_size
    header = bytearray(data[:start])
    if first:
        seq = int.from_bytes(header[ip_len + 4 : ip_len + 8], "big") + first * gso_size
        header[ip_len + 4 : ip_len + 8] = (seq & 0xFFFFFFFF).to_bytes(4, "big")
        header[ip_len + 13] &= ~CWR
    if end < len(data):
        header[ip_len + 13] &= ~(FIN | PSH)
    payload, ip_header = data[begin:end], bytes(header[:ip_len])
    if data[0] >> 4 == 6:
        ip_header = ipv6.with_payload_length(ip_header, start - ip_len + len(payload))
    else:
        ident, frag = _LENGTH_IDENT.unpack_from(data, 4)
        ip_header = ipv4.with_total_length(
            ip_header, start + len(payload), (ident + first) & 0xFFFF, frag
        )
    packet = b"".join((ip_header, header[ip_len:], payload))
    # A single segment needs its checksum.
    return (packet, gso_size) if len(payload) > gso_size else (segments(packet, gso_size)[0], 0)


def segment_length(data: bytes, gso_size: int) -> int:
    """Return the length of a full segment of a super-segment, which may be in a tunnel."""
    start, proto = _header_at(data, 0)
    if proto != TCP:
        start += 0 if proto == IPIP else _UDP_HEADER + VXLAN_PREFIX
        start += _header_at(data, start)[0]
    return start + (data[start + 12] >> 4) * 4 + gso_size


def further_segments(data: bytes, gso_size: int) -> int:
    """Count a GSO packet's segments after the first; each needs an outer identification."""
    return (len(data) - segment_length(data, 0) - 1) // gso_size if gso_size else 0


def outer_segments(data: bytes, gso_size: int) -> list[bytes]:
    """Split a super-segment that may be inside IP in IP or VXLAN; outer headers are numbered."""
    header_len, proto = _header_at(data, 0)
    if proto == TCP:
        return segments(data, gso_size)
    header, first = data[:header_len], int.from_bytes(data[4:6], "big")
    if proto == IPIP:
        frag = int.from_bytes(data[6:8], "big")
        return [
            ipv4.with_total_length(header, header_len + len(inner), (first + number) & 0xFFFF, frag)
            + inner
            for number, inner in enumerate(segments(data[header_len:], gso_size))
        ]
    is_ipv6 = data[0] >> 4 == 6
    start = header_len + _UDP_HEADER + VXLAN_PREFIX
    ports, prefix = data[header_len : header_len + 4], data[header_len + _UDP_HEADER : start]
    has_checksum = is_ipv6 or bool(data[header_len + 6] or data[header_len + 7])
    constant = _address_sum(data) + UDP + int.from_bytes(ports + prefix, "big")
    out = []
    for number, inner in enumerate(segments(data[start:], gso_size)):
        length = start - header_len + len(inner)
        if is_ipv6:
            head = ipv6.with_payload_length(header, length)
        else:
            head = ipv4.with_total_length(header, header_len + length, (first + number) & 0xFFFF, 0)
        check = 0
        if has_checksum:
            check = 0xFFFF - (constant + 2 * length + _sum_of_valid(inner)) % 0xFFFF
        out.append(b"".join((head, ports, _LENGTH_IDENT.pack(length, check), prefix, inner)))
    return out


def _sum_of_valid(data: bytes) -> int:
    """Sum a TCP packet with a valid checksum from its IP header alone (local checksum offload)."""
    header_len = _header_at(data, 0)[0]
    pseudo = _address_sum(data) + TCP + len(data) - header_len
    return int.from_bytes(data[:header_len], "big") - pseudo


def has_plain_header(data: bytes, at: int) -> bool:
    """True if ``data[at:]`` is one valid IP packet; in IPv4, without options and no fragment."""
    length = len(data) - at
    if length < 20:
        return False
    if data[at] != 0x45:
        return data[at] >> 4 == 6 and data[at + 4] << 8 | data[at + 5] == length - 40
    return (
        data[at + 2] << 8 | data[at + 3] == length
        and not (data[at + 6] & 0x3F or data[at + 7])
        and not int.from_bytes(data[at : at + 20], "big") % 0xFFFF
    )


def vxlan_outer_length(data: bytes, at: int) -> int:
    """Return the length of the outer headers if ``data[at:]`` looks like IP in VXLAN, or 0.

    The outer packet must be unfragmented, and in IPv4 have neither options nor a UDP checksum.
    """
    if len(data) < at + VXLAN_OUTER + 20:
        return 0
    if data[at] == 0x45:
        if (
            data[at + 9] != UDP
            or data[at + 6] & 0x3F
            or data[at + 7]
            or data[at + 26]
            or data[at + 27]
        ):
            return 0
        length = VXLAN_OUTER
    elif data[at] >> 4 == 6 and data[at + 6] == UDP and len(data) >= at + VXLAN_OUTER6 + 20:
        length = VXLAN_OUTER6
    else:
        return 0
    return length if has_ip_frame(data, at + length) else 0


def has_ip_frame(data: bytes, at: int) -> bool:
    """True if the EtherType that ends before ``data[at]`` is that of the IP packet there."""
    ethertype = data[at - 2] << 8 | data[at - 1]
    return ethertype == (ETHERTYPE_IPV6 if data[at] >> 4 == 6 else ETHERTYPE_IPV4)


def is_super_segment(data: bytes, at: int, gso_size: int) -> bool:
    """True if ``data[at:]`` is TCP with a plain header that GSO would split; IPv4 needs DF."""
    if len(data) < at + 40 or not has_plain_header(data, at):
        return False
    if data[at] == 0x45:
        is_tcp, start = data[at + 9] == TCP and data[at + 6] == 0x40, at + 20
    else:
        is_tcp, start = data[at + 6] == TCP and len(data) >= at + 60, at + 40
    tcp_len = (data[start + 12] >> 4) * 4 if is_tcp else 0
    return tcp_len >= 20 and MIN_SIZE <= gso_size < len(data) - start - tcp_len


def joined(first: bytes, payloads: Sequence[bytes], last_flags: int) -> bytes:
    """Return the super-segment of consecutive segments whose headers agree.

    ``first`` is the first packet's headers (IP and TCP), ``last_flags`` the last one's flags, of
    which FIN and PSH are kept.
    """
    ip_len = _header_at(first, 0)[0]
    body = b"".join(payloads)
    total = len(first) + len(body)
    header = bytearray(first)
    if first[0] >> 4 == 6:
        header[4:6] = (total - 40).to_bytes(2, "big")
    else:
        old = header[2] << 8 | header[3]
        header[2:4] = total.to_bytes(2, "big")
        value = ((header[10] << 8 | header[11]) ^ 0xFFFF) + total - old
        header[10:12] = ((value % 0xFFFF or 0xFFFF) ^ 0xFFFF).to_bytes(2, "big")
    header[ip_len + 13] |= last_flags & (FIN | PSH)
    header[ip_len + 16 : ip_len + 18] = b"\x00\x00"
    return bytes(header) + body


def coalesce(packets: Sequence[bytes]) -> list[tuple[bytes, int]]:
    """Join consecutive segments among IP packets; the others stay as they are.

    Each packet comes with its ``gso_size``, which is 0 for those that were not joined.
    """
    out: list[tuple[bytes, int]] = []
    position = 0
    while position < len(packets):
        first = packets[position]
        payloads, flags = _run(packets, position)
        if len(payloads) > 1:
            head = first[: len(first) - len(payloads[0])]
            out.append((joined(head, payloads, flags), len(payloads[0])))
        else:
            out.append((first, 0))
        position += max(1, len(payloads))
    return out


def _run(packets: Sequence[bytes], position: int) -> tuple[list[bytes], int]:
    """The payloads of segments that continue the one at ``position``, and the last one's flags."""
    first = packets[position]
    payloads: list[bytes] = []
    if not has_plain_header(first, 0):
        return payloads, 0
    at, proto = _header_at(first, 0)
    if proto != TCP or len(first) < at + 20:
        return payloads, 0
    start = at + (first[at + 12] >> 4) * 4
    size = len(first) - start
    constant = _constant_fields(first, at, start)
    pseudo = _address_sum(first) + TCP
    seq = int.from_bytes(first[at + 4 : at + 8], "big")
    space = MAX_LENGTH - start
    flags = 0
    for number in range(position, len(packets)):
        data = packets[number]
        length = len(data) - start
        if (
            not 0 < length <= min(size, space)
            or _constant_fields(data, at, start) != constant
            or int.from_bytes(data[at + 4 : at + 8], "big") != seq
            or data[at + 13] not in (ACK, ACK | PSH)
            or not has_plain_header(data, 0)
            # A joined packet has no TCP checksum.
            or checksum(data[at:], pseudo + len(data) - at)
        ):
            break
        payloads.append(data[start:])
        flags = data[at + 13]
        seq = (seq + length) & 0xFFFFFFFF
        space -= length
        if flags & PSH or length < size:
            break
    return payloads, flags


def _constant_fields(data: bytes, at: int, start: int) -> tuple[bytes, ...]:
    """Return all headers but the length, identification, sequence number, flags and checksums."""
    tcp = (data[at + 8 : at + 13], data[at + 14 : at + 16], data[at + 20 : start])
    if at == 20:
        return (data[:1], data[6:10], data[12:24], *tcp)
    return (data[:4], data[6:44], *tcp)
