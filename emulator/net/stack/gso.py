"""GSO and GRO for IPv4: split outgoing TCP super-segments, and coalesce incoming segments.

Source: net/ipv4/tcp_offload.c (tcp_gso_segment, tcp_gro_receive), net/ipv4/af_inet.c.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.packet import IPIP, TCP, UDP
from podwire.emulator.net.wire import ipv4, udp, vxlan
from podwire.emulator.net.wire.checksum import checksum, pseudo_header_sum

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

_LENGTH_IDENT = struct.Struct("!HH")


def segments(data: bytes, gso_size: int, prefix: bytes = b"") -> list[bytes]:
    """Split a super-segment into complete IPv4 packets, each with its own headers and checksums.

    ``data`` is an IPv4 packet with a TCP segment; its TCP checksum is ignored.  Each packet is
    preceded by ``prefix``.
    """
    ip_len = (data[0] & 15) * 4
    tcp_len = (data[ip_len + 12] >> 4) * 4
    start = ip_len + tcp_len
    total = len(data)
    ident = data[4] << 8 | data[5]
    seq = int.from_bytes(data[ip_len + 4 : ip_len + 8], "big")
    flags = data[ip_len + 13]
    head = data[:2]
    ip_mid = data[6:10]
    ip_tail = data[12:ip_len]
    ports = data[ip_len : ip_len + 4]
    ack_offset = data[ip_len + 8 : ip_len + 13]
    window = data[ip_len + 14 : ip_len + 16]
    tail = data[ip_len + 18 : start]
    # Sums of what every segment shares; the rest is added segment by segment.
    from_bytes = int.from_bytes
    ip_sum = from_bytes(head + ip_mid + ip_tail, "big") % 0xFFFF
    # Pseudo header: addresses and protocol; the offset byte and flags share one word.
    tcp_sum = (
        from_bytes(data[12:20], "big")
        + 6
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
        value = (ip_sum + length + ident) % 0xFFFF
        ip_check = (value or 0xFFFF) ^ 0xFFFF
        bits = flags if last else flags & ~(FIN | PSH)
        if position > start:
            bits &= ~CWR
        if size & 1:
            payload_sum = from_bytes(chunk, "big") << 8
        else:
            payload_sum = from_bytes(chunk, "big")
        value = (
            tcp_sum + tcp_len + size + (seq >> 16) + (seq & 0xFFFF) + bits + payload_sum
        ) % 0xFFFF
        check = (value or 0xFFFF) ^ 0xFFFF
        out.append(
            b"".join(
                (
                    prefix + head,
                    _LENGTH_IDENT.pack(length, ident),
                    ip_mid,
                    ip_check.to_bytes(2, "big"),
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


def segment_length(data: bytes, gso_size: int) -> int:
    """Return the length of a full segment of a super-segment, which may be in a tunnel."""
    start = (data[0] & 15) * 4
    if data[9] == IPIP:
        start += (data[start] & 15) * 4
    elif data[9] == UDP:
        start += _UDP_HEADER + VXLAN_PREFIX
        start += (data[start] & 15) * 4
    return start + (data[start + 12] >> 4) * 4 + gso_size


def outer_segments(data: bytes, gso_size: int) -> list[bytes]:
    """Split a super-segment that may be inside IP in IP or VXLAN; outer headers are numbered."""
    if data[9] == TCP:
        return segments(data, gso_size)
    header_len = (data[0] & 15) * 4
    header, first = data[:header_len], int.from_bytes(data[4:6], "big")
    if data[9] == IPIP:
        frag = int.from_bytes(data[6:8], "big")
        return [
            ipv4.with_total_length(header, header_len + len(inner), (first + number) & 0xFFFF, frag)
            + inner
            for number, inner in enumerate(segments(data[header_len:], gso_size))
        ]
    start = header_len + _UDP_HEADER + VXLAN_PREFIX
    ports, prefix = data[header_len : header_len + 4], data[header_len + 6 : start]
    out = []
    for number, inner in enumerate(segments(data[start:], gso_size)):
        total = start + len(inner)
        head = ipv4.with_total_length(header, total, (first + number) & 0xFFFF, 0)
        length = (total - header_len).to_bytes(2, "big")
        if prefix[0] or prefix[1]:  # a device with udpcsum
            src, dst, sport, dport = struct.unpack("!IIHH", header[12:20] + ports)
            out.append(head + udp.build(src, dst, sport, dport, prefix[2:] + inner))
        else:
            out.append(b"".join((head, ports, length, prefix, inner)))
    return out


def has_plain_header(data: bytes, at: int) -> bool:
    """True if ``data[at:]`` is one valid IPv4 packet without options that is no fragment."""
    return (
        len(data) >= at + 20
        and data[at] == 0x45
        and data[at + 2] << 8 | data[at + 3] == len(data) - at
        and not (data[at + 6] & 0x3F or data[at + 7])
        and not int.from_bytes(data[at : at + 20], "big") % 0xFFFF
    )


def has_vxlan_layout(data: bytes, at: int) -> bool:
    """True if ``data[at:]`` is unfragmented UDP without a checksum, and IPv4 as in VXLAN."""
    return (
        len(data) >= at + VXLAN_OUTER + 20
        and data[at] == 0x45
        and data[at + 9] == UDP
        and not (data[at + 6] & 0x3F or data[at + 7] or data[at + 26] or data[at + 27])
        and data[at + 48] == 0x08
        and not data[at + 49]
    )


def is_super_segment(data: bytes, at: int, gso_size: int) -> bool:
    """True if ``data[at:]`` is TCP with DF and a plain header that GSO would split."""
    if len(data) < at + 40 or not has_plain_header(data, at):
        return False
    tcp_len = (data[at + 32] >> 4) * 4
    return (
        data[at + 9] == TCP
        and data[at + 6] == 0x40
        and tcp_len >= 20
        and MIN_SIZE <= gso_size < len(data) - at - 20 - tcp_len
    )


def joined(first: bytes, payloads: Sequence[bytes], last_flags: int) -> bytes:
    """Return the super-segment of consecutive segments whose headers agree.

    ``first`` is the first packet's headers (IPv4 and TCP), ``last_flags`` the last one's flags, of
    which FIN and PSH are kept.
    """
    ip_len = (first[0] & 15) * 4
    body = b"".join(payloads)
    total = len(first) + len(body)
    header = bytearray(first)
    old = header[2] << 8 | header[3]
    header[2:4] = total.to_bytes(2, "big")
    value = ((header[10] << 8 | header[11]) ^ 0xFFFF) + total - old
    header[10:12] = ((value % 0xFFFF or 0xFFFF) ^ 0xFFFF).to_bytes(2, "big")
    header[ip_len + 13] |= last_flags & (FIN | PSH)
    header[ip_len + 16 : ip_len + 18] = b"\x00\x00"
    return bytes(header) + body


def coalesce(packets: Sequence[bytes]) -> list[tuple[bytes, int]]:
    """Join consecutive segments among IPv4 packets; the others stay as they are.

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
    if len(first) < 40 or first[0] != 0x45 or first[9] != TCP:
        return payloads, 0
    start = 20 + (first[32] >> 4) * 4
    size = len(first) - start
    # What must not change: all but total length, identifier, sequence number, flags and checksums.
    ip_mid, ip_tail, ack, window = first[6:10], first[12:24], first[28:33], first[34:36]
    options = first[40:start]
    seq = int.from_bytes(first[24:28], "big")
    space = MAX_LENGTH - start
    flags = 0
    for number in range(position, len(packets)):
        data = packets[number]
        length = len(data) - start
        if (
            not 0 < length <= min(size, space)
            or data[6:10] != ip_mid
            or data[12:24] != ip_tail
            or data[28:33] != ack
            or data[34:36] != window
            or data[40:start] != options
            or int.from_bytes(data[24:28], "big") != seq
            or data[33] not in (ACK, ACK | PSH)
            or not _is_intact(data)
        ):
            break
        payloads.append(data[start:])
        flags = data[33]
        seq = (seq + length) & 0xFFFFFFFF
        space -= length
        if flags & PSH or length < size:
            break
    return payloads, flags


def _is_intact(data: bytes) -> bool:
    """True for an unfragmented packet with valid checksums: a joined one has none of TCP."""
    length = len(data)
    if data[0] != 0x45 or data[2] << 8 | data[3] != length or data[6] & 0x3F or data[7]:
        return False
    pseudo = pseudo_header_sum(
        int.from_bytes(data[12:16], "big"), int.from_bytes(data[16:20], "big"), TCP, length - 20
    )
    return not checksum(data[:20]) and not checksum(data[20:], pseudo)
