"""Handles frames that exceed the MTU of the link to a peer."""

from __future__ import annotations

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire import icmpv4, ipv4
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, HEADER_LEN, Frame, ethertype

# What an ICMP error quotes: an IP header with options and 8 octets (RFC 792).
_QUOTED = 68


def fragment(frame: bytes, mtu: int) -> list[bytes]:
    """Fragment the packet in a frame; return nothing if it has DF or is not IPv4."""
    packet = _packet_in(frame)
    if packet is None or ipv4.Ipv4.parse(packet).frag & ipv4.DF:
        return []
    return [frame[:HEADER_LEN] + each for each in ipv4.fragment(packet, mtu)]


def too_big_error(frame: bytes, mtu: int) -> bytes | None:
    """Return a frame that reports the MTU to the sender, in the name of the destination."""
    packet = _packet_in(frame)
    if packet is None:
        return None
    source, destination = ipv4.source(packet), ipv4.destination(packet)
    error = icmpv4.error(icmpv4.UNREACHABLE, icmpv4.FRAG_NEEDED, packet[:_QUOTED], mtu=mtu)
    response = ipv4.build(destination, source, ipv4.ICMP, error.emit())
    request = Frame.parse(frame)
    return Frame(request.src, request.dst, ETHERTYPE_IPV4, response).emit()


def _packet_in(frame: bytes) -> bytes | None:
    if ethertype(frame) != ETHERTYPE_IPV4:
        return None
    try:
        return ipv4.validate(frame[HEADER_LEN:])
    except WireError:
        return None
