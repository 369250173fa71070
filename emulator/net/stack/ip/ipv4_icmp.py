"""The parts of ICMP that are specific to IPv4 (net/ipv4/icmp.c, RFC 1122)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.ip.icmp import IcmpLayer
from podwire.emulator.net.stack.packet import ICMP, Drop, DropReason, Packet
from podwire.emulator.net.wire import icmpv4, ipv4

if TYPE_CHECKING:
    from podwire.emulator.net.stack.ip.layer import IpLayer

_ERROR_INTERVAL_S: Final = 1.0  # net.ipv4.icmp_ratelimit
# TOS of errors: the precedence "internetwork control" (RFC 1812 section 4.3.2.5).
_ERROR_TOS: Final = 0xC0
_TOS_MASK: Final = 0x1E  # IPTOS_TOS_MASK


class Ipv4Icmp(IcmpLayer):
    """Adds redirects and the rules for broadcasts."""

    def __init__(self, layer: IpLayer) -> None:
        super().__init__(layer, "net.ipv4.icmp_echo_ignore_all", _ERROR_INTERVAL_S)

    def _receive_other(self, packet: Packet, kind: int) -> Drop | None:
        if kind != icmpv4.REDIRECT:
            return super()._receive_other(packet, kind)
        if (quoted := packet.quoted()) is not None:
            self.use_redirects().receive(packet, quoted)
            for listener in self.redirect_listeners:
                listener(packet, quoted)
        return None

    def _ignore_group_echo(self) -> Drop | None:
        if self._ns.sysctl.get("net.ipv4.icmp_echo_ignore_broadcasts", 1):
            return Drop(DropReason.NOT_FOR_US, "echo to a broadcast (icmp_echo_ignore_broadcasts)")
        return None

    def _echo_reply(self, packet: Packet, source: int, oif: str) -> bytes:
        ns, data = self._ns, packet.data
        return ipv4.build(
            source,
            packet.src,
            ICMP,
            icmpv4.echo_reply(data, packet.header_len),
            ttl=ns.sockets.settings.default_ttl,
            ident=ns.next_ident(),
            tos=ipv4.tos_of(data) & _TOS_MASK,
        )

    def _may_answer(self, packet: Packet, kind: int) -> bool:
        ns = self._ns
        data = packet.data
        if packet.frag & ipv4.OFFSET_MASK:
            return False
        src, dst = packet.src, packet.dst
        if dst == IP_MAX or dst >> 28 == 0xE or src >> 28 == 0xE or src in (0, IP_MAX):
            return False
        local = ns.local.lookup(dst)
        if local is not None and local.type is RouteType.BROADCAST:
            return False
        if packet.proto == ICMP and len(data) > packet.header_len:
            # RFC 1122 section 3.2.2: no error about an error.
            about = data[packet.header_len]
            if about not in icmpv4.QUERY_TYPES:
                return False
        return True

    def _error_source(self, packet: Packet) -> int | None:
        """Of several next hops back, the hash of the offending packet selects one."""
        ns = self._ns
        source = ns.source_address(packet.src)
        if source is None or not ns.main.multipaths:
            return source
        route = ns.route_output(packet.src, flow_hash=self._layer.path_hash(packet))
        return source if route is None else ns.preferred_source(route, packet.src)

    def _error_packet(self, packet: Packet, source: int, message: icmpv4.Icmp, oif: str) -> bytes:
        ns = self._ns
        ttl, tos = (
            ns.sockets.settings.default_ttl,
            ipv4.tos_of(packet.data) & _TOS_MASK | _ERROR_TOS,
        )
        body = message.emit()
        return ipv4.build(source, packet.src, ICMP, body, ttl=ttl, ident=ns.next_ident(), tos=tos)
