"""Frames of a TAP device or packet socket with virtio's header, and the IP packets in them.

A frame is ``struct virtio_net_hdr`` (include/uapi/linux/virtio_net.h) in host byte order, an
Ethernet header, and the packet.  The header leaves work to the reader: checksums that hold only the
pseudo header's sum, and TCP or UDP segments that are still one packet.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire import icmpv4, icmpv6, ip, ipv4, ipv6, tcp, udp
from podwire.emulator.net.wire.checksum import checksum
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, ETHERTYPE_IPV6, HEADER_LEN, ethertype

# flags, gso_type, hdr_len, gso_size, csum_start, csum_offset
HEADER: Final = struct.Struct("=BBHHHH")
NEEDS_CSUM: Final = 1
GSO_TCPV4: Final = 1
GSO_TCPV6: Final = 4
GSO_UDP_L4: Final = 5
GSO_ECN: Final = 0x80  # a flag in addition to the type
START: Final = HEADER.size + HEADER_LEN
# A super-segment of 64 KiB and its headers.
MAX_FRAME: Final = START + ipv6.HEADER_LEN + 65536
PLAIN: Final = bytes(HEADER.size)
_CHECKSUM_LEN: Final = 2
_MAC_ADDRESSES: Final = slice(12)


class Sent(NamedTuple):
    """A packet of a real program; with ``gso_size`` a TCP super-segment without a checksum."""

    data: bytes
    gso_size: int = 0


def ethernet_header(mac: bytes) -> bytes:
    """Return the header of IPv4 frames; the device has no ARP, so both addresses are its own."""
    return mac + mac + ETHERTYPE_IPV4.to_bytes(2, "big")


def read_frame(frame: bytes) -> list[Sent]:
    """The packets in a frame from the real side; none if it is not valid IP.

    Neighbor discovery and MLD are left out: the emulated namespace sends its own.
    """
    is_ipv6 = ethertype(frame[HEADER.size : START]) == ETHERTYPE_IPV6
    if not is_ipv6 and ethertype(frame[HEADER.size : START]) != ETHERTYPE_IPV4:
        return []
    flags, gso_type, _, gso_size, csum_start, csum_offset = HEADER.unpack_from(frame)
    try:
        data = (ipv6.validate if is_ipv6 else ipv4.validate)(frame[START:])
    except WireError:
        return []
    if is_ipv6 and _is_link_management(data):
        return []
    kind = gso_type & ~GSO_ECN
    start = csum_start - HEADER_LEN
    if kind in (GSO_TCPV4, GSO_TCPV6) and gso_size and _payload(data, start) > gso_size:
        # GSO does not skip extension headers.
        return [] if is_ipv6 and start != ipv6.HEADER_LEN else [Sent(data, gso_size)]
    if kind == GSO_UDP_L4 and gso_size:
        return [Sent(datagram) for datagram in split_datagrams(data, gso_size)]
    if flags & NEEDS_CSUM:
        return [Sent(complete_checksum(data, start, csum_offset))]
    return [Sent(data)]


def _is_link_management(data: bytes) -> bool:
    at, frag, _, proto, _, _ = ipv6.fields(data)
    if proto != ipv6.ICMP or frag & ipv4.OFFSET_MASK or len(data) < at + icmpv6.HEADER_LEN:
        return False
    return icmpv4.type_and_code(data, at)[0] in icmpv6.UNTRACKED_TYPES


def _payload(data: bytes, start: int) -> int:
    """The length of a TCP segment's payload; 0 if the header is not there."""
    if len(data) < start + tcp.HEADER_LEN:
        return 0
    return len(data) - start - tcp.header_length(data, start)


def write_frame(data: bytes, gso_size: int, ethernet: bytes) -> tuple[bytes, ...]:
    """The parts of the frame that brings a packet to the real side."""
    is_ipv6 = ip.is_ipv6(data)
    if is_ipv6:
        ethernet = ethernet[_MAC_ADDRESSES] + ETHERTYPE_IPV6.to_bytes(2, "big")
    if not gso_size:
        return PLAIN, ethernet, data
    start, _, _, _, src, dst = ip.fields(data)
    head_len = start + tcp.header_length(data, start)
    is_gso = len(data) > head_len + gso_size
    # CHECKSUM_PARTIAL: the field holds the pseudo header's sum, and the kernel adds the rest.
    partial = (src + dst + tcp.PROTO + len(data) - start) % 0xFFFF
    header = HEADER.pack(
        NEEDS_CSUM,
        (GSO_TCPV6 if is_ipv6 else GSO_TCPV4) if is_gso else 0,
        HEADER_LEN + head_len,
        gso_size if is_gso else 0,
        HEADER_LEN + start,
        tcp.CHECKSUM_OFFSET,
    )
    at = start + tcp.CHECKSUM_OFFSET
    return header, ethernet, data[:at], partial.to_bytes(2, "big"), data[at + _CHECKSUM_LEN :]


def complete_checksum(data: bytes, start: int, offset: int) -> bytes:
    """Finish a checksum whose field holds only the pseudo header's sum.

    ``start`` is where the sum begins, ``offset`` the field's place behind it.
    """
    at = start + offset
    if not ipv4.HEADER_LEN <= start <= at <= len(data) - _CHECKSUM_LEN:
        return data
    # The computed value 0 goes out as all ones: in UDP, 0 means that there is none (RFC 768).
    value = checksum(data[start:]) or 0xFFFF
    return b"".join((data[:at], value.to_bytes(2, "big"), data[at + _CHECKSUM_LEN :]))


def split_datagrams(data: bytes, size: int) -> list[bytes]:
    """The datagrams, of ``size`` bytes each, that a program has sent as one (UDP_SEGMENT)."""
    start, frag, _, proto, src, dst = ip.fields(data)
    body = start + udp.HEADER_LEN
    ports = ip.ports(data)
    if proto != udp.PROTO or ports is None or len(data) <= body:
        return [data]
    packets = []
    for number, position in enumerate(range(body, len(data), size)):
        datagram = udp.build(src, dst, *ports, data[position : position + size])
        if ip.is_ipv6(data):
            header = ipv6.with_payload_length(data[:start], start - ipv6.HEADER_LEN + len(datagram))
        else:
            ident = (ipv4.ident_of(data) + number) & 0xFFFF
            header = ipv4.with_total_length(data[:start], start + len(datagram), ident, frag)
        packets.append(header + datagram)
    return packets
