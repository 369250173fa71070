"""ICMP and ICMPv6 of one namespace: echo replies, errors, their rate limit, and path MTUs.

A probe must neither profit from a path MTU that the namespace has learned nor teach it one, since
either would hide a black hole.  Each probe therefore has its own table, which its trace carries.
"""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import IP_MAX, needs_scope
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.netfilter.conntrack.connection import CONFIRMED
from podwire.emulator.net.stack.packet import TCP, Drop, DropReason, IcmpError, Packet
from podwire.emulator.net.wire import icmpv4, ip, ipv4, tcp
from podwire.emulator.net.wire.checksum import checksum

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.emulator.net.stack.ip.layer import IpLayer
    from podwire.emulator.net.stack.ip.redirects import Redirects
    from podwire.emulator.net.stack.trace import Trace

# All errors of a host: net.ipv4.icmp_msgs_per_sec and icmp_msgs_burst.
GLOBAL_RATE: Final = 1000
GLOBAL_BURST: Final = 50
# Errors to one destination that can be saved up (XRLIM_BURST_FACTOR).
PEER_BURST: Final = 6
# Destinations remembered for the limit; beyond it the oldest is forgotten, which allows it one more
# burst (inet_peer_threshold is larger).
MAX_PEERS: Final = 1024
# Destinations with a cached path MTU (fnhe: 2048 x 5 in Linux) and how long it is used
# (net.ipv4.route.mtu_expires).
MAX_PATH_MTUS: Final = 2048
PATH_MTU_EXPIRES_S: Final = 600.0


class TokenBucket:
    """``rate`` tokens a second, at most ``burst`` saved up."""

    __slots__ = ("_at", "_burst", "_rate", "_tokens")

    def __init__(self, rate: float, burst: float, now: float) -> None:
        self._rate = rate
        self._burst = burst
        self._tokens = burst
        self._at = now

    def take(self, now: float) -> bool:
        """Use a token if there is one."""
        self._tokens = min(self._burst, self._tokens + (now - self._at) * self._rate)
        self._at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


class IcmpLayer(ABC):
    """The ICMP module of one IP version in a namespace."""

    def __init__(self, layer: IpLayer, ignore_sysctl: str, error_interval_s: float) -> None:
        """``ignore_sysctl`` disables echo replies; ``error_interval_s`` is per destination."""
        self._layer = layer
        self._ns = layer.ns
        self._family = layer.family
        self._ignore_sysctl = ignore_sysctl
        self._error_interval_s = error_interval_s
        self._clock = layer.kernel.clock
        self._global = TokenBucket(GLOBAL_RATE, GLOBAL_BURST, self._clock())
        # Messages by ICMP type.
        self.received: dict[int, int] = defaultdict(int)
        self.sent: dict[int, int] = defaultdict(int)
        self._peers: dict[int, TokenBucket] = {}
        # By destination: the learned MTU, and when it expires.
        self.path_mtus: dict[int, tuple[int, float]] = {}
        # Only IPv4 has redirects.
        self.redirects: Redirects | None = None
        # Called with each redirect and the packet that it quotes; sockets do not get redirects.
        self.redirect_listeners: list[Callable[[Packet, Packet], None]] = []

    def use_redirects(self) -> Redirects:
        """The state of redirects, created on first use."""
        if self.redirects is None:
            from podwire.emulator.net.stack.ip.redirects import Redirects

            self.redirects = Redirects(self._ns)
        return self.redirects

    # -- specific to the IP version --------------------------------------------------------------

    def _receive_other(self, packet: Packet, kind: int) -> Drop | None:
        """Handle a message that is neither an echo nor an error."""
        return Drop(DropReason.UNKNOWN_PROTOCOL, f"ICMP type {kind}")

    @abstractmethod
    def _ignore_group_echo(self) -> Drop | None:
        """Return a Drop if echo requests to broadcast and multicast addresses are ignored."""

    @abstractmethod
    def _echo_reply(self, packet: Packet, source: int, oif: str) -> bytes:
        """Return the packet that replies to an echo request."""

    @abstractmethod
    def _may_answer(self, packet: Packet, kind: int) -> bool:
        """Report whether an error of this type may be sent about a packet."""

    @abstractmethod
    def _error_source(self, packet: Packet) -> int | None:
        """Return the source of an error about a packet whose destination is not local."""

    @abstractmethod
    def _error_packet(self, packet: Packet, source: int, message: icmpv4.Icmp, oif: str) -> bytes:
        """Return the packet that carries an error about ``packet``."""

    # -- in --------------------------------------------------------------------------------------

    def receive(self, packet: Packet) -> Drop | None:
        """Handle a received message (icmp_rcv)."""
        ns = self._ns
        data = packet.data
        start = packet.header_len
        if len(data) < start + icmpv4.HEADER_LEN:
            self._layer.count("Icmp", "InErrors")
            return Drop(DropReason.BAD_HEADER, "ICMP message of less than 8 bytes")
        src, dst = packet.src, packet.dst
        if checksum(data[start:], ip.icmp_sum(src, dst, len(data) - start) if dst > IP_MAX else 0):
            self._layer.count("Icmp", "InCsumErrors")
            return Drop(DropReason.BAD_CHECKSUM, "ICMP")
        kind = data[start]
        self.received[kind] += 1
        family = self._family
        if kind == family.echo_request:
            return self._reply(packet)
        if kind == family.echo_reply:
            if packet.trace is not None:
                packet.trace.step(ns.name, "deliver", "ICMP echo reply", packet)
            ns.delivery.icmp_echo_reply(packet)
            return None
        if kind in family.error_types and (dst > IP_MAX or kind != icmpv4.REDIRECT):
            if packet.trace is not None:
                packet.trace.step(ns.name, "deliver", "ICMP error", packet)
            self._note_path_mtu(packet)
            ns.delivery.icmp_error(packet)
            return None
        return self._receive_other(packet, kind)

    def _reply(self, packet: Packet) -> Drop | None:
        """Reply to an echo request (icmp_echo)."""
        ns = self._ns
        if ns.sysctl.get(self._ignore_sysctl):
            setting = self._ignore_sysctl.removeprefix(f"{self._family.sysctl_prefix}.")
            return Drop(DropReason.NOT_FOR_US, f"echo request ({setting})")
        oif = _scope(packet) if packet.src > IP_MAX else ""
        source: int | None = packet.dst
        if not ns.is_local(packet.dst):
            if (drop := self._ignore_group_echo()) is not None:
                return drop
            source = ns.source_address(packet.src, oif)
        if source is None:
            return Drop(DropReason.NO_ROUTE, "no route for the echo reply")
        if packet.trace is not None:
            packet.trace.step(ns.name, "deliver", "ICMP echo request, reply sent", packet)
        reply = self._echo_reply(packet, source, oif)
        self.sent[self._family.echo_reply] += 1
        if packet.trace is None and ns.kernel.sandbox is None:
            ns.output(reply, oif=oif)
        else:
            response = Packet(reply)
            response.trace = packet.trace
            self._layer.ip.output_packet(response, oif)
        return None

    def _note_path_mtu(self, packet: Packet) -> None:
        mtu = self._family.next_hop_mtu(packet.data, packet.header_len)
        if mtu is not None and (quoted := packet.quoted()) is not None:
            self.learn_path_mtu(quoted.dst, mtu, packet.in_dev, packet.trace)

    def learn_path_mtu(self, dst: int, mtu: int, dev: str, trace: Trace | None) -> None:
        """Lower the path MTU to ``dst``, whose scope is ``dev`` if it needs one."""
        if dst > IP_MAX and mtu < self._family.min_path_mtu:
            return  # RFC 8201 section 4
        route = self._layer.route_output(dst, dev if needs_scope(dst) else "")
        if route is None or route.type is not RouteType.UNICAST:
            return
        known = self.path_mtu(dst, trace) or self._ns.devices[route.dev].mtu
        mtu = max(mtu, self._family.min_path_mtu)
        if mtu >= known:
            return
        if (sandbox := self._ns.kernel.sandbox) is not None:
            self.path_mtus = sandbox.path_mtus.setdefault(self, {})
        table = self._table_for(trace)
        if len(table) >= MAX_PATH_MTUS:
            del table[next(iter(table))]
        table[dst] = (mtu, self._clock() + PATH_MTU_EXPIRES_S)
        self._ns.kernel.invalidate_flows()

    def _table_for(self, trace: Trace | None) -> dict[int, tuple[int, float]]:
        """Return the path MTUs that apply to a packet; a sandbox has replaced ``path_mtus``."""
        if trace is None or self._ns.kernel.sandbox is not None:
            return self.path_mtus
        return trace.path_mtus.setdefault(self._ns.name, {})

    def path_mtu(self, dst: int, trace: Trace | None = None) -> int | None:
        """The learned path MTU to ``dst``; that of a probe if there is a ``trace``."""
        table = self.path_mtus if trace is None else self._table_for(trace)
        if not table:
            return None
        found = table.get(dst)
        if found is None:
            return None
        if found[1] <= self._clock():
            del table[dst]
            return None
        return found[0]

    @contextlib.contextmanager
    def without_path_mtus(self) -> Iterator[None]:
        """Let a probe's socket choose its segment size as if no router had reported an MTU."""
        learned, self.path_mtus = self.path_mtus, {}
        try:
            yield
        finally:
            self.path_mtus = learned | self.path_mtus

    def cached_destinations(self) -> list[int]:
        """Return the destinations that have a learned path MTU or a redirect."""
        found = [dst for dst in list(self.path_mtus) if self.path_mtu(dst) is not None]
        return sorted({*found, *(self.redirects.destinations() if self.redirects else ())})

    def flush_cache(self) -> None:
        """Forget what routers reported (``ip route flush cache``)."""
        self.path_mtus.clear()
        if self.redirects is not None:
            self.redirects.flush()
        self._ns.kernel.invalidate_flows()

    def path_mtu_expires_s(self, dst: int) -> int:
        """Whole seconds until a path MTU expires; 0 if there is none."""
        found = self.path_mtus.get(dst)
        return max(0, int(found[1] - self._clock())) if found is not None else 0

    # -- out -------------------------------------------------------------------------------------

    def send_error(self, packet: Packet, reason: IcmpError, mtu: int = 0) -> bool:
        """Send an error to the source of ``packet``; False if that is not allowed (icmp_send)."""
        kind, code = self._family.icmp_errors[reason]
        if not self._may_answer(packet, kind) or not self._allowed(packet.src, reason):
            return False
        return self._send(packet, kind, code, mtu, packet.trace)

    def send_redirect(self, packet: Packet, gateway: int) -> None:
        """Tell the source of ``packet`` to use another gateway for its destination."""
        if self._may_answer(packet, icmpv4.REDIRECT):
            # The packet is still forwarded, so the redirect is not part of its trace.
            self._send(packet, icmpv4.REDIRECT, icmpv4.HOST, gateway, None)

    def _send(self, packet: Packet, kind: int, code: int, rest: int, trace: Trace | None) -> bool:
        # An error about a packet to a local address comes from that address.
        source = packet.dst if self._ns.is_local(packet.dst) else self._error_source(packet)
        if source is None:
            return False
        family, oif = self._family, _scope(packet)
        quoted = packet.data[: family.max_error_length - family.header_len - icmpv4.HEADER_LEN]
        message = icmpv4.Icmp(kind, code, rest, quoted)
        error = Packet(self._error_packet(packet, source, message, oif))
        error.trace = trace
        connection = packet.ct
        if connection is not None and connection.status & CONFIRMED:
            # nf_ct_attach: between DNAT and SNAT, the quoted packet has neither of its tuples.
            error.ct, error.ct_reply = connection, not packet.ct_reply
        self.sent[kind] += 1
        self._layer.ip.output_packet(error, oif)
        return True

    def _allowed(self, to: int, reason: IcmpError) -> bool:
        """Apply icmp_ratelimit, except to path MTU discovery and the host's own packets."""
        if reason is IcmpError.TOO_BIG:
            return True
        if self._ns.is_local(to) or self._ns.kernel.sandbox is not None:
            return True
        now = self._clock()
        if not self._global.take(now):
            return False
        bucket = self._peers.get(to)
        if bucket is None:
            if len(self._peers) >= MAX_PEERS:
                del self._peers[next(iter(self._peers))]
            bucket = self._peers[to] = TokenBucket(1 / self._error_interval_s, PEER_BURST, now)
        return bucket.take(now)

    def send_reset(self, packet: Packet) -> None:
        """nf_send_reset: send a TCP RST as if from the destination (REJECT with tcp-reset)."""
        data = packet.data
        at = packet.header_len
        if packet.proto != TCP or len(data) < at + tcp.HEADER_LEN or packet.frag & ipv4.OFFSET_MASK:
            return
        try:
            segment = tcp.Tcp.parse(data[at:], packet.src, packet.dst, verify=False)
        except WireError:
            return
        if segment.flags & tcp.RST:
            return
        if segment.flags & tcp.ACK:
            seq, ack, flags = segment.ack, 0, tcp.RST
        else:
            length = len(segment.payload)
            length += bool(segment.flags & tcp.SYN) + bool(segment.flags & tcp.FIN)
            seq, ack, flags = 0, (segment.seq + length) & 0xFFFFFFFF, tcp.RST | tcp.ACK
        response = tcp.Tcp(segment.dport, segment.sport, seq, ack, flags, 0)
        body = response.emit(packet.dst, packet.src)
        oif = _scope(packet)
        ttl = self._layer.hop_limit(packet.src, oif)
        reset = Packet(ip.build(packet.dst, packet.src, TCP, body, ttl=ttl, ident=0, frag=ipv4.DF))
        reset.trace = packet.trace
        self._layer.ip.output_packet(reset, oif)


def _scope(packet: Packet) -> str:
    """Return the device that a response must leave by; "" if the routing tables decide."""
    return packet.in_dev if needs_scope(packet.src) else ""
