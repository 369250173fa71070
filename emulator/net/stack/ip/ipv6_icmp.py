"""The parts of ICMP that are specific to IPv6 (net/ipv6/icmp.c, RFC 4443)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import V6, is_multicast
from podwire.emulator.net.stack.ip.icmp import IcmpLayer
from podwire.emulator.net.stack.ip.ndp import is_discovery
from podwire.emulator.net.stack.packet import ICMPV6, Drop, Packet
from podwire.emulator.net.wire import icmpv6, ip, ipv6
from podwire.emulator.net.wire.icmpv4 import Icmp, ident_of, seq_of
from podwire.emulator.net.wire.ipv4 import OFFSET_MASK

if TYPE_CHECKING:
    from podwire.emulator.net.stack.ip.ipv6_layer import Ipv6Layer

_ERROR_INTERVAL_S: Final = 0.1  # net.ipv6.icmp.ratelimit


class Ipv6Icmp(IcmpLayer):
    """Adds neighbor discovery and the rules for multicast."""

    def __init__(self, layer: Ipv6Layer) -> None:
        super().__init__(layer, "net.ipv6.icmp.echo_ignore_all", _ERROR_INTERVAL_S)
        self._ndp = layer.ndp

    def _receive_other(self, packet: Packet, kind: int) -> Drop | None:
        if is_discovery(packet):
            return self._ndp.receive(packet)
        # Real programs' kernels send multicast listener reports and router solicitations.
        return None if kind in icmpv6.UNTRACKED_TYPES else super()._receive_other(packet, kind)

    def _ignore_group_echo(self) -> Drop | None:
        return None

    def _echo_reply(self, packet: Packet, source: int, oif: str) -> bytes:
        data, at = packet.data, packet.header_len
        rest = ident_of(data, at) << 16 | seq_of(data, at)
        reply = Icmp(icmpv6.ECHO_REPLY, 0, rest, data[at + icmpv6.HEADER_LEN :])
        ttl = self._layer.hop_limit(packet.src, oif)
        return ip.build_icmp(source, packet.src, reply, ttl=ttl, tos=ipv6.tos_of(data))

    def _may_answer(self, packet: Packet, kind: int) -> bool:
        """Apply RFC 4443 section 2.4 (e)."""
        if packet.src == V6 or is_multicast(packet.src):
            return False
        if is_multicast(packet.dst) and kind != icmpv6.PACKET_TOO_BIG:
            return False
        if packet.proto != ICMPV6 or packet.frag & OFFSET_MASK:
            return True
        return packet.payload_len > 0 and packet.data[packet.header_len] not in icmpv6.ERROR_TYPES

    def _error_source(self, packet: Packet) -> int | None:
        """An address of the device that the packet arrived by is the most informative."""
        return self._layer.addressing.select(self._ns.devices.get(packet.in_dev), packet.src)

    def _error_packet(self, packet: Packet, source: int, message: Icmp, oif: str) -> bytes:
        if message.type == icmpv6.PARAMETER_PROBLEM:
            message = message._replace(rest=ipv6.protocol_offset(packet.data))
        ttl = self._layer.hop_limit(packet.src, oif)
        return ip.build_icmp(source, packet.src, message, ttl=ttl)
