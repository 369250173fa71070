"""Frames of a TAP device or packet socket with virtio's header, and the IPv4 packets in them.

A frame is ``struct virtio_net_hdr`` (include/uapi/linux/virtio_net.h) in host byte order, an
Ethernet header, and the packet.  The header leaves work to the reader: checksums that hold only the
pseudo header's sum, and TCP or UDP segments that are still one packet.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire import ipv4
from podwire.emulator.net.wire.checksum import checksum, pseudo_header_sum
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, HEADER_LEN

# flags, gso_type, hdr_len, gso_size, csum_start, csum_offset
HEADER: Final = struct.Struct("=BBHHHH")
NEEDS_CSUM: Final = 1
GSO_TCPV4: Final = 1
GSO_UDP_L4: Final = 5
GSO_ECN: Final = 0x80  # a flag beside the type
START: Final = HEADER.size + HEADER_LEN
# A super-segment of 64 KiB and its headers.
MAX_FRAME: Final = START + 65536
PLAIN: Final = bytes(HEADER.size)
TCP, UDP = 6, 17
TCP_CHECKSUM: Final = 16
UDP_HEADER: Final = 8


class Sent(NamedTuple):
    """A packet of a real program; with ``gso_size`` a TCP super-segment without a checksum."""

    data: bytes
    gso_size: int = 0


def ethernet_header(mac: bytes) -> bytes:
    """The header of every frame: the device asks nobody for addresses, so both are its own."""
    return mac + mac + ETHERTYPE_IPV4.to_bytes(2, "big")


def read_frame(frame: bytes) -> list[Sent]:
    """The packets in a frame from the real side; none if it is not valid IPv4."""
    if len(frame) < START or int.from_bytes(frame[START - 2 : START], "big") != ETHERTYPE_IPV4:
        return []
    flags, gso_type, _, gso_size, csum_start, csum_offset = HEADER.unpack_from(frame)
    try:
        data = ipv4.validate(frame[START:])
    except WireError:
        return []
    kind = gso_type & ~GSO_ECN
    start = csum_start - HEADER_LEN
    if kind == GSO_TCPV4 and gso_size and _payload(data, start) > gso_size:
        return [Sent(data, gso_size)]
    if kind == GSO_UDP_L4 and gso_size:
        return [Sent(piece) for piece in cut_datagrams(data, gso_size)]
    if flags & NEEDS_CSUM:
        return [Sent(complete_checksum(data, start, csum_offset))]
    return [Sent(data)]


def _payload(data: bytes, start: int) -> int:
    """The length of a TCP segment's payload; 0 if the header is not there."""
    if len(data) < start + 20:
        return 0
    return len(data) - start - (data[start + 12] >> 4) * 4


def write_frame(data: bytes, gso_size: int, ethernet: bytes) -> tuple[bytes, ...]:
    """The parts of the frame that brings a packet to the real side."""
    if not gso_size:
        return PLAIN, ethernet, data
    start = (data[0] & 15) * 4
    head_len = start + (data[start + 12] >> 4) * 4
    is_cut = len(data) > head_len + gso_size
    # CHECKSUM_PARTIAL: the field holds the pseudo header's sum, and the kernel adds the rest.
    src, dst = int.from_bytes(data[12:16], "big"), int.from_bytes(data[16:20], "big")
    partial = pseudo_header_sum(src, dst, TCP, len(data) - start) % 0xFFFF
    header = HEADER.pack(
        NEEDS_CSUM,
        GSO_TCPV4 if is_cut else 0,
        HEADER_LEN + head_len,
        gso_size if is_cut else 0,
        HEADER_LEN + start,
        TCP_CHECKSUM,
    )
    at = start + TCP_CHECKSUM
    return header, ethernet, data[:at], partial.to_bytes(2, "big"), data[at + 2 :]


def complete_checksum(data: bytes, start: int, offset: int) -> bytes:
    """Finish a checksum whose field holds only the pseudo header's sum.

    ``start`` is where the sum begins, ``offset`` the field's place behind it.
    """
    at = start + offset
    if not ipv4.HEADER_LEN <= start <= at <= len(data) - 2:
        return data
    # The computed value 0 goes out as all ones: in UDP, 0 means that there is none (RFC 768).
    value = checksum(data[start:]) or 0xFFFF
    return b"".join((data[:at], value.to_bytes(2, "big"), data[at + 2 :]))


def cut_datagrams(data: bytes, size: int) -> list[bytes]:
    """The datagrams, of ``size`` bytes each, that a program has sent as one (UDP_SEGMENT)."""
    start = (data[0] & 15) * 4
    body = start + UDP_HEADER
    if data[9] != UDP or len(data) <= body:
        return [data]
    src, dst = int.from_bytes(data[12:16], "big"), int.from_bytes(data[16:20], "big")
    ident, frag = int.from_bytes(data[4:6], "big"), int.from_bytes(data[6:8], "big")
    pieces = []
    for number, position in enumerate(range(body, len(data), size)):
        payload = data[position : position + size]
        length = UDP_HEADER + len(payload)
        datagram = data[start : start + 4] + length.to_bytes(2, "big") + b"\0\0" + payload
        value = checksum(datagram, pseudo_header_sum(src, dst, UDP, length)) or 0xFFFF
        header = ipv4.with_total_length(
            data[:start], start + length, (ident + number) & 0xFFFF, frag
        )
        pieces.append(header + datagram[:6] + value.to_bytes(2, "big") + payload)
    return pieces
