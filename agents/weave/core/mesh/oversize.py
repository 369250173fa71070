"""Frames that are too big for the way to a neighbour."""

from __future__ import annotations

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire import icmpv4, ipv4
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, HEADER_LEN, Frame, ethertype

# What an ICMP error quotes: an IP header with options and 8 octets (RFC 792).
_QUOTED = 68


def fragment(frame: bytes, mtu: int) -> list[bytes]:
    """Cut the packet in a frame; nothing if it must not be cut."""
    packet = _packet_in(frame)
    if packet is None or ipv4.Ipv4.parse(packet).frag & ipv4.DF:
        return []
    return [frame[:HEADER_LEN] + piece for piece in ipv4.fragment(packet, mtu)]


def refuse(frame: bytes, mtu: int) -> bytes | None:
    """The frame that tells its sender the MTU, as if it came from whom the frame was for."""
    packet = _packet_in(frame)
    if packet is None:
        return None
    source, destination = ipv4.source(packet), ipv4.destination(packet)
    error = icmpv4.error(icmpv4.UNREACHABLE, icmpv4.FRAG_NEEDED, packet[:_QUOTED], mtu=mtu)
    answer = ipv4.build(destination, source, ipv4.ICMP, error.emit())
    request = Frame.parse(frame)
    return Frame(request.src, request.dst, ETHERTYPE_IPV4, answer).emit()


def _packet_in(frame: bytes) -> bytes | None:
    if ethertype(frame) != ETHERTYPE_IPV4:
        return None
    try:
        return ipv4.validate(frame[HEADER_LEN:])
    except WireError:
        return None
