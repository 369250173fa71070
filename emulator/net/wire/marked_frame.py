"""An Ethernet frame on the raw IP tunnel port, which otherwise carries bare IP packets.

The datagram is ``MARK``, the IPv4 address of the sending machine, the frame, and a CRC-32 of all
that as the frame check sequence.  No IP packet begins with ``MARK``.
"""

from __future__ import annotations

import struct
import zlib
from typing import Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import unpack_ip
from podwire.emulator.net.wire import ethernet, icmpv6, ipv4, ipv6
from podwire.emulator.net.wire.arp import Arp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, ETHERTYPE_IPV6, IP_ETHERTYPES, Frame

MARK: Final = b"\x07PWF"
_HEADER: Final = struct.Struct("!4sI")
HEADER_LEN: Final = _HEADER.size
_CRC_LEN: Final = 4
# The bytes of a datagram that do not count against an MTU.
OVERHEAD: Final = HEADER_LEN + ethernet.HEADER_LEN + _CRC_LEN
# Where the target of a neighbor solicitation or advertisement is in its packet.
_NDP_TARGET: Final = slice(ipv6.HEADER_LEN + 8, ipv6.HEADER_LEN + 24)


def emit(sender: int, frame: bytes) -> bytes:
    """Return the datagram for a frame of the machine ``sender``."""
    data = _HEADER.pack(MARK, sender) + frame
    return data + zlib.crc32(data).to_bytes(_CRC_LEN, "big")


def parse(data: bytes) -> tuple[int, Frame]:
    """Return the sending machine and the frame; raise WireError if it is truncated or corrupt."""
    body = data[:-_CRC_LEN]
    if len(data) < OVERHEAD or zlib.crc32(body).to_bytes(_CRC_LEN, "big") != data[-_CRC_LEN:]:
        raise WireError(f"bad frame check sequence in a datagram of {len(data)} bytes")
    return _HEADER.unpack_from(data)[1], Frame.parse(body[HEADER_LEN:])


def ndp_target(packet: bytes) -> tuple[int, bool]:
    """Return the target of a neighbor discovery packet, and whether it is a solicitation.

    The target is 0 for all other packets.
    """
    if len(packet) < _NDP_TARGET.stop or packet[6] != ipv6.ICMP:
        return 0, False
    kind = packet[ipv6.HEADER_LEN]
    if kind not in (icmpv6.NEIGHBOR_SOLICITATION, icmpv6.NEIGHBOR_ADVERTISEMENT):
        return 0, False
    return unpack_ip(packet[_NDP_TARGET]), kind == icmpv6.NEIGHBOR_SOLICITATION


def is_ipv6_traffic(ethertype: int, packet: bytes) -> bool:
    """Return True for IPv6 other than neighbor discovery, which links treat like ARP."""
    return ethertype == ETHERTYPE_IPV6 and ipv6.has_header(packet) and not ndp_target(packet)[0]


def is_resolution(data: bytes) -> bool:
    """Return True if a datagram on this port is ARP or neighbor discovery."""
    if not data.startswith(MARK):
        return False
    start = HEADER_LEN + ethernet.HEADER_LEN
    ethertype = int.from_bytes(data[start - 2 : start])
    if ethertype == ETHERTYPE_IPV6:
        return bool(ndp_target(data[start:])[0])
    return ethertype == ETHERTYPE_ARP


def endpoints(data: bytes) -> tuple[int, int]:
    """Return the source and destination address of a datagram on this port; 0 if it has none."""
    if data.startswith(MARK):
        try:
            _, frame = parse(data)
            if frame.ethertype == ETHERTYPE_ARP:
                message = Arp.parse(frame.payload)
                return message.sender_ip, message.target_ip
        except WireError:
            return 0, 0
        data = frame.payload if frame.ethertype in IP_ETHERTYPES else b""
    if not ipv6.has_header(data):
        is_packet = len(data) >= ipv4.HEADER_LEN
        return (ipv4.source(data), ipv4.destination(data)) if is_packet else (0, 0)
    target, is_solicitation = ndp_target(data)
    if is_solicitation:
        return ipv6.source(data), target
    return target or ipv6.source(data), ipv6.destination(data)
