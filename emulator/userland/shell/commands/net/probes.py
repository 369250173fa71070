"""The targets of ping, traceroute and tracepath, and single probes with a chosen TTL."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import (
    IP_MAX,
    LOOPBACK6,
    V6,
    address_or_none,
    format_ip,
    ip_version,
    needs_scope,
    parse_address,
)
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import DropReason, IcmpError
from podwire.emulator.net.stack.sock.errors import PacketTooLongError, raise_drop, source_for
from podwire.emulator.net.stack.sock.ports import scope_of
from podwire.emulator.net.wire import icmpv4, ipv4, tcp, udp
from podwire.emulator.net.wire import ip as ip_header
from podwire.emulator.userland.dns.resolver import host_entries
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.names import ResolveError, busybox_resolve, hosts_text, resolve
from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.userland.shell.context import ShellContext

_SYN_WINDOW: Final = 5840
_UNKNOWN_NAME: Final = "Name or service not known"


class Target(NamedTuple):
    """An address, with the device that is its scope if it needs one."""

    ip: int
    device: str = ""

    def __str__(self) -> str:
        return format_ip(self.ip) + (f"%{self.device}" if self.device else "")

    @property
    def headers(self) -> int:
        """The bytes of the IP header and that of UDP or ICMP in a packet to the address."""
        return family_of(self.ip).header_len + udp.HEADER_LEN


async def find_target(ctx: ShellContext, host: str, version: int) -> Target:
    """Resolve a name or ``ADDRESS[%DEVICE]``; raises ResolveError with getaddrinfo's message.

    ``version`` is that of -4 or -6, else 0.
    """
    text, has_scope, scope = host.partition("%")
    ip = address_or_none(text)
    if ip is None:
        lookup = busybox_resolve if ctx.style == "busybox" else resolve
        try:
            return Target(parse_address(await lookup(ctx, host, version=version)))
        except ResolveError:
            raise ResolveError(_UNKNOWN_NAME) from None
    if version not in (0, ip_version(ip)):
        raise ResolveError("Address family for hostname not supported")
    if not has_scope:
        return Target(ip)
    for name, device in ctx.ns.devices.items():
        if needs_scope(ip) and (scope == name or whole_number(scope) == device.index):
            return Target(ip, name)
    raise ResolveError(_UNKNOWN_NAME)


def routed(ctx: ShellContext, target: Target, device: str = "") -> Target:
    """Return where a raw socket that is bound to ``device`` sends packets for a target.

    ``::`` is this host, and the routes choose the scope that an address lacks.
    """
    ip, device = LOOPBACK6 if target.ip == V6 else target.ip, target.device or device
    if not device and needs_scope(ip) and (route := ctx.ns.route_output(ip)) is not None:
        device = route.dev
    return Target(ip, device)


class Reply(NamedTuple):
    """The reply to a probe; ``icmp_type`` is 0 if the destination accepted it."""

    source: int
    rtt_ms: float
    ttl: int
    icmp_type: int = 0
    code: int = 0
    mtu: int = 0
    device: str = ""

    def is_error(self, error: IcmpError) -> bool:
        """Whether it is the ICMP or ICMPv6 message of an error."""
        return family_of(self.source).icmp_errors.get(error) == (self.icmp_type, self.code)

    @property
    def final(self) -> bool:
        """Whether a larger TTL would not get any farther."""
        return self.icmp_type != family_of(self.source).icmp_errors[IcmpError.TTL_EXCEEDED][0]


@dataclass(frozen=True, slots=True)
class Prober:
    """Sends probes of one protocol to one address; ``ipv4.ICMP`` also stands for ICMPv6."""

    ctx: ShellContext
    target: Target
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
        with self.ctx.network.open_ping(self._bound()) as sock:
            began, whole = self.ctx.clock.monotonic(), self.dont_fragment
            data = bytes(size - self.target.headers)
            sock.send(str(self.target), seq, data, ttl=ttl, dont_fragment=whole, split=not whole)
            got = await sock.receive()
            rtt_ms = (self.ctx.clock.monotonic() - sock.waited_s - began) * 1000
            kind = 0 if got.is_reply else got.icmp_type
            return Reply(got.source, rtt_ms, got.ttl, kind, got.code, got.mtu, got.device)

    def _bound(self) -> str:
        return str(Target(self.source, self.target.device * needs_scope(self.source)))

    async def _to_port(self, ttl: int, port: int, size: int) -> Reply:
        ctx, sockets = self.ctx, self.ctx.ns.sockets
        address, device = self.target
        source, family = source_for(ctx.ns, self.source, address, device), family_of(address)
        # It also gives TCP probes distinct source ports.
        sock = sockets.udp_bind(source, 0, device=device)
        flow = (self.proto, sock.local.port, address, port)
        replied: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        began = ctx.clock.monotonic()

        def finish(reply: Reply) -> None:
            if not replied.done():
                replied.set_result(reply._replace(rtt_ms=(ctx.clock.monotonic() - began) * 1000))

        def on_packet(packet: Packet) -> None:
            quoted = packet.quoted()
            if quoted is None:
                if (packet.proto, packet.dport, packet.src, packet.sport) == flow:
                    finish(Reply(packet.src, 0.0, packet.ttl, device=scope_of(packet)))
            elif (quoted.proto, quoted.sport, quoted.dst, quoted.dport) == flow:
                data, at = packet.data, packet.header_len
                kind, code = icmpv4.type_and_code(data, at)
                if any(kind == each for each, _ in family.icmp_errors.values()):
                    mtu = family.next_hop_mtu(data, at) or 0
                    finish(Reply(packet.src, 0.0, packet.ttl, kind, code, mtu, scope_of(packet)))

        def on_datagram() -> None:
            if (datagram := sock.receive()) is not None:
                finish(Reply(datagram.source.ip, 0.0, datagram.ttl))

        sock.notify = on_datagram
        sockets.raw_listeners += (on_packet,)
        try:
            self._send(source, sock.local.port, port, ttl, size)
            return await replied
        finally:
            sockets.raw_listeners = tuple(x for x in sockets.raw_listeners if x is not on_packet)
            sock.close()

    def _send(self, source: int, sport: int, port: int, ttl: int, size: int) -> None:
        ns, (address, device) = self.ctx.ns, self.target
        mtu = ns.route_mtu(address, source, device)
        if self.proto == tcp.PROTO:
            mss = mtu - family_of(address).header_len - tcp.HEADER_LEN
            stamps = tcp.Timestamps(self.ctx.rng.getrandbits(32), 0)
            options = tcp.Options(mss=mss, wscale=2, sack_ok=True, timestamps=stamps)
            seq = self.ctx.rng.getrandbits(32)
            syn = tcp.Tcp(sport, port, seq, 0, tcp.SYN, _SYN_WINDOW, options=options)
            body = syn.emit(source, address)
        elif self.dont_fragment and address > IP_MAX and size > mtu:
            # IPv6 has no flag by which the path would know.
            raise PacketTooLongError(mtu)
        else:
            body = udp.build(source, address, sport, port, bytes(size - self.target.headers))
        frag, ident = ipv4.DF if self.dont_fragment else 0, ns.next_ident()
        data = ip_header.build(source, address, self.proto, body, ttl=ttl, ident=ident, frag=frag)
        drop = ns.output(data, oif=device)
        if drop is not None and drop.reason is DropReason.TOO_BIG and drop.mtu:
            raise PacketTooLongError(drop.mtu)
        raise_drop(drop)


def require_route_through(ctx: ShellContext, device: str, address: int) -> None:
    """Reject a device that the route to an IPv4 address does not use."""
    route = ctx.ns.route_output(address)
    if route is None or route.dev != device:
        raise not_emulated(f"sending through {device} without a route to {format_ip(address)}", 2)


def host_names(ctx: ShellContext) -> dict[int, str]:
    """The addresses in /etc/hosts with their first names; there is no other reverse lookup."""
    return {parse_address(ip): names[0] for ip, names in reversed(host_entries(hosts_text(ctx)))}
