"""The probes of traceroute and tracepath: single UDP, TCP or ICMP packets with a chosen TTL."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.sock.errors import PacketTooLongError, raise_drop, source_for
from podwire.emulator.net.wire import icmpv4, ipv4, tcp, udp
from podwire.emulator.userland.dns.resolver import host_entries
from podwire.emulator.userland.shell.names import hosts_text
from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.userland.shell.context import ShellContext

# The IPv4 header and that of UDP or ICMP.
HEADERS: Final = ipv4.HEADER_LEN + udp.HEADER_LEN
_SYN_WINDOW: Final = 5840


class Reply(NamedTuple):
    """The reply to a probe; ``icmp_type`` is 0 if the destination accepted it."""

    source: int
    rtt_ms: float
    ttl: int
    icmp_type: int = 0
    code: int = 0
    mtu: int = 0

    @property
    def final(self) -> bool:
        """Whether a larger TTL would not get any farther."""
        return self.icmp_type != icmpv4.TIME_EXCEEDED


@dataclass(frozen=True, slots=True)
class Prober:
    """Sends probes of one protocol to one address."""

    ctx: ShellContext
    address: int
    proto: int
    wait_s: float
    source: int = 0
    dont_fragment: bool = False

    async def probe(self, ttl: int, port: int, size: int) -> Reply | None:
        """Return the reply, or None after ``wait_s``; for ICMP, ``port`` is the sequence number.

        Raises OSError as sendto(2) does, and PacketTooLongError.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.wait_s):
                send = self._echo if self.proto == ipv4.ICMP else self._to_port
                return await send(ttl, port, size)
        return None

    async def _echo(self, ttl: int, seq: int, size: int) -> Reply:
        with self.ctx.network.open_ping(format_ip(self.source)) as sock:
            began, whole = self.ctx.clock.monotonic(), self.dont_fragment
            data = bytes(size - HEADERS)
            sock.send(
                format_ip(self.address), seq, data, ttl=ttl, dont_fragment=whole, split=not whole
            )
            got = await sock.receive()
            rtt_ms = (self.ctx.clock.monotonic() - sock.waited_s - began) * 1000
            return Reply(got.source, rtt_ms, got.ttl, got.icmp_type, got.code, got.mtu)

    async def _to_port(self, ttl: int, port: int, size: int) -> Reply:
        ctx, sockets = self.ctx, self.ctx.ns.sockets
        source = source_for(ctx.ns, self.source, self.address, "")
        # It also gives TCP probes distinct source ports.
        sock = sockets.udp_bind(source, 0)
        flow = (self.proto, sock.local.port, self.address, port)
        replied: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        began = ctx.clock.monotonic()

        def finish(sender: int, *fields: int) -> None:
            if not replied.done():
                replied.set_result(Reply(sender, (ctx.clock.monotonic() - began) * 1000, *fields))

        def on_packet(packet: Packet) -> None:
            quoted = packet.quoted()
            if quoted is None:
                if (packet.proto, packet.dport, packet.src, packet.sport) == flow:
                    finish(packet.src, packet.ttl)
            elif (quoted.proto, quoted.sport, quoted.dst, quoted.dport) == flow:
                data, at = packet.data, packet.header_len
                kind, code = icmpv4.type_and_code(data, at)
                if kind in (icmpv4.UNREACHABLE, icmpv4.TIME_EXCEEDED):
                    finish(packet.src, packet.ttl, kind, code, icmpv4.next_hop_mtu(data, at) or 0)

        def on_datagram() -> None:
            if (datagram := sock.receive()) is not None:
                finish(datagram.source.ip, datagram.ttl)

        sock.notify = on_datagram
        sockets.raw_listeners += (on_packet,)
        try:
            self._send(source, sock.local.port, port, ttl, size)
            return await replied
        finally:
            sockets.raw_listeners = tuple(x for x in sockets.raw_listeners if x is not on_packet)
            sock.close()

    def _send(self, source: int, sport: int, port: int, ttl: int, size: int) -> None:
        ns, address = self.ctx.ns, self.address
        if self.proto == tcp.PROTO:
            mss = ns.route_mtu(address) - ipv4.HEADER_LEN - tcp.HEADER_LEN
            stamps = tcp.Timestamps(self.ctx.rng.getrandbits(32), 0)
            options = tcp.Options(mss=mss, wscale=2, sack_ok=True, timestamps=stamps)
            seq = self.ctx.rng.getrandbits(32)
            syn = tcp.Tcp(sport, port, seq, 0, tcp.SYN, _SYN_WINDOW, options=options)
            body = syn.emit(source, address)
        else:
            body = udp.build(source, address, sport, port, bytes(size - HEADERS))
        frag, ident = ipv4.DF if self.dont_fragment else 0, ns.next_ident()
        drop = ns.output(
            ipv4.build(source, address, self.proto, body, ttl=ttl, ident=ident, frag=frag)
        )
        if drop is not None and drop.reason is DropReason.TOO_BIG and drop.mtu:
            raise PacketTooLongError(drop.mtu)
        raise_drop(drop)


def require_route_through(ctx: ShellContext, device: str, address: int) -> None:
    """Reject a device that the route to an address does not use: sockets cannot bind to one."""
    route = ctx.ns.route_output(address)
    if route is None or route.dev != device:
        raise not_emulated(f"sending through {device} without a route to {format_ip(address)}", 2)


def host_names(ctx: ShellContext) -> dict[int, str]:
    """The addresses in /etc/hosts with their first names; there is no other reverse lookup."""
    return {parse_address(ip): names[0] for ip, names in reversed(host_entries(hosts_text(ctx)))}
