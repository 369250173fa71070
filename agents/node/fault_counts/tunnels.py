"""Finds the innermost IP packets in the datagrams of a NIC, whatever encapsulates them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.tap import Tap
from podwire.emulator.net.stack.packet import IPIP, UDP, Packet
from podwire.emulator.net.wire import ethernet, ip, marked_frame, sleeve, udp, vxlan

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.stack.devices.underlay import Egress
    from podwire.emulator.net.stack.netns import NetNs

# A router has no tunnel devices, so it knows tunnels by their usual ports.
_VXLAN_PORTS: Final = (vxlan.PORT_LINUX, 4789)
_SLEEVE_PORT: Final = 6783
# After the sender's name, an encrypted datagram of Weave has a number whose highest bit is set.
_ENCRYPTED: Final = b"\x80\0\0"
# A heartbeat with its headers, that number and the authenticator.
_ENCRYPTED_HEARTBEAT_BYTES: Final = sleeve.NAME_SIZE + 8 + 16 + sleeve.FRAME_HEADER + 22

# A packet with the number of its segments.  None is a frame that only the cluster sends, as ARP.
Content = tuple[Packet | None, int]


class Tunnels:
    """Decapsulates packets as the namespace ``root`` would."""

    def __init__(self, root: NetNs) -> None:
        self._root = root

    def in_batch(self, item: Egress) -> Iterator[Content]:
        """Yield the contents of a NIC's datagrams."""
        payload, size = item.payload, item.segment_size or len(item.payload)
        starts = range(0, len(payload), size)
        if item.kind == "vxlan":
            contents = self._in_frame(payload[vxlan.HEADER_LEN : size])
        elif payload.startswith(marked_frame.MARK):
            contents = self._in_marked_frame(payload[:size])
        elif ip.has_header(payload) and ip.protocol(payload) == UDP:
            # The datagrams of one socket can carry the packets of different pods.
            for start in starts:
                yield from self._in_data(payload[start : start + size])
            return
        else:
            contents = self._in_data(payload[:size])
        for packet, count in contents:
            yield packet, count * len(starts)

    def in_packet(self, packet: Packet) -> Iterator[Content]:
        """Yield the contents of an IP packet, or the packet itself if it is not a tunnel's."""
        segments = segments_of(packet)
        for inner, count in self._in_data(packet.data):
            yield inner, count * segments

    def _in_marked_frame(self, data: bytes) -> Iterator[Content]:
        try:
            frame = marked_frame.parse(data)[1].emit()
        except WireError:
            frame = b""
        return self._in_frame(frame)

    def _in_frame(self, frame: bytes) -> Iterator[Content]:
        ethertype, data = int.from_bytes(frame[12:14], "big"), frame[ethernet.HEADER_LEN :]
        if ethertype == ethernet.ETHERTYPE_IPV4 or marked_frame.is_ipv6_traffic(ethertype, data):
            yield from self._in_data(data)
        else:
            yield None, 1

    def _in_data(self, data: bytes) -> Iterator[Content]:
        if not ip.has_header(data):
            yield None, 1
            return
        if ip.is_later_fragment(data):
            return  # the first fragment stands for the packet
        packet = Packet(data)
        if packet.proto == IPIP:
            yield from self._in_data(data[packet.header_len :])
        elif packet.proto == UDP:
            yield from self._in_datagram(packet, data[packet.header_len + udp.HEADER_LEN :])
        else:
            yield packet, 1

    def _in_datagram(self, packet: Packet, payload: bytes) -> Iterator[Content]:
        root = self._root
        ports = root.vtep_ports() or _VXLAN_PORTS
        if packet.dport in ports and payload.startswith(b"\x08\0\0\0"):
            yield from self._in_frame(payload[vxlan.HEADER_LEN :])
            return
        frames = self._frames_of_program(packet, payload)
        if frames is None and packet.sport == packet.dport == _SLEEVE_PORT:
            frames = _frames_in_transit(payload)
        if frames is None:
            yield packet, 1
        for frame in frames or ():
            yield from self._in_frame(frame)

    def _frames_of_program(self, packet: Packet, payload: bytes) -> list[bytes] | None:
        """Return the frames that the program of a tap device has put into a datagram."""
        if packet.sport != packet.dport:
            return None
        for device in self._root.devices.values():
            if isinstance(device, Tap) and device.frames_in is not None:
                return device.frames_in(payload, (format_ip(packet.dst), packet.dport))
        return None


def _frames_in_transit(datagram: bytes) -> list[bytes] | None:
    """Return the frames in another machine's datagram of Weave; None if they are encrypted."""
    body = datagram[sleeve.NAME_SIZE :]
    if body.startswith(_ENCRYPTED):
        return [b""] if len(datagram) == _ENCRYPTED_HEARTBEAT_BYTES else None
    return [each.frame for each in sleeve.parse_frames(body)] or [b""]


def is_encrypted_traffic(packet: Packet) -> bool:
    """Return whether a packet that ``Tunnels`` has yielded is one that it could not open."""
    return packet.proto == UDP and packet.sport == packet.dport == _SLEEVE_PORT


def segments_of(packet: Packet) -> int:
    """Return the number of packets that a link carries for one that may be a GSO packet."""
    return 1 + gso.further_segments(packet.data, packet.gso_size)
