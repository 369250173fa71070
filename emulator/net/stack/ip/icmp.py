"""ICMP of one namespace: echo replies, errors sent and received (net/ipv4/icmp.c, RFC 1122)."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import IP_MAX
from podwire.emulator.net.stack.ip.family import IPV4
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.packet import ICMP, TCP, Drop, DropReason, IcmpError, Packet
from podwire.emulator.net.wire import icmpv4, ipv4, tcp
from podwire.emulator.net.wire.checksum import checksum

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.ip.redirects import Redirects
    from podwire.emulator.net.stack.netns import NetNs

# All errors of a host: net.ipv4.icmp_msgs_per_sec and icmp_msgs_burst.
GLOBAL_RATE: Final = 1000
GLOBAL_BURST: Final = 50
# To one destination: net.ipv4.icmp_ratelimit (one a second) with XRLIM_BURST_FACTOR saved up.
PEER_INTERVAL_S: Final = 1.0
PEER_BURST: Final = 6
# Destinations remembered for the limit; beyond it the oldest is forgotten, which allows it one more
# burst (inet_peer_threshold is larger).
MAX_PEERS: Final = 1024
# Destinations with a cached path MTU (fnhe: 2048 x 5 in Linux) and how long it is used
# (net.ipv4.route.mtu_expires).
MAX_PATH_MTUS: Final = 2048
PATH_MTU_EXPIRES_S: Final = 600.0
# TOS of errors: the precedence "internetwork control" (RFC 1812 section 4.3.2.5).
_ERROR_TOS: Final = 0xC0
_TOS_MASK: Final = 0x1E  # IPTOS_TOS_MASK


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


class IcmpLayer:
    """The ICMP module of a namespace."""

    def __init__(self, ns: NetNs) -> None:
        self._ns = ns
        self._clock = ns.kernel.clock
        self._global = TokenBucket(GLOBAL_RATE, GLOBAL_BURST, self._clock())
        # Messages by ICMP type.
        self.received: dict[int, int] = defaultdict(int)
        self.sent: dict[int, int] = defaultdict(int)
        self._peers: dict[int, TokenBucket] = {}
        self._path_mtus: dict[int, tuple[int, float]] = {}
        self.redirects: Redirects | None = None
        # Called with each redirect and the packet that it quotes; sockets do not get redirects.
        self.redirect_listeners: list[Callable[[Packet, Packet], None]] = []

    def use_redirects(self) -> Redirects:
        """The state of redirects, created on first use."""
        if self.redirects is None:
            from podwire.emulator.net.stack.ip.redirects import Redirects

            self.redirects = Redirects(self._ns)
        return self.redirects

    # -- in --------------------------------------------------------------------------------------

    def receive(self, packet: Packet) -> Drop | None:
        """Handle a received message (icmp_rcv)."""
        ns = self._ns
        data = packet.data
        start = packet.header_len
        if len(data) < start + icmpv4.HEADER_LEN:
            ns.sockets.mib["IcmpInErrors"] += 1
            return Drop(DropReason.BAD_HEADER, "ICMP message of less than 8 bytes")
        if checksum(data[start:]):
            ns.sockets.mib["IcmpInCsumErrors"] += 1
            return Drop(DropReason.BAD_CHECKSUM, "ICMP")
        kind = data[start]
        self.received[kind] += 1
        if kind == icmpv4.ECHO_REQUEST:
            return self._reply(packet)
        if kind == icmpv4.ECHO_REPLY:
            if packet.trace is not None:
                packet.trace.step(ns.name, "deliver", "ICMP echo reply", packet)
            ns.delivery.icmp_echo_reply(packet)
            return None
        if kind == icmpv4.REDIRECT:
            if (quoted := packet.quoted()) is not None:
                self.use_redirects().receive(packet, quoted)
                for listener in self.redirect_listeners:
                    listener(packet, quoted)
            return None
        if kind in icmpv4.ERROR_TYPES:
            if packet.trace is not None:
                packet.trace.step(ns.name, "deliver", "ICMP error", packet)
            self._note_path_mtu(packet)
            ns.delivery.icmp_error(packet)
            return None
        return Drop(DropReason.UNKNOWN_PROTOCOL, f"ICMP type {kind}")

    def _reply(self, packet: Packet) -> Drop | None:
        """Reply to an echo request (icmp_echo)."""
        ns = self._ns
        if ns.sysctl.get("net.ipv4.icmp_echo_ignore_all"):
            return Drop(DropReason.NOT_FOR_US, "echo request (icmp_echo_ignore_all)")
        source: int | None = packet.dst
        if not ns.is_local(packet.dst):
            if ns.sysctl.get("net.ipv4.icmp_echo_ignore_broadcasts", 1):
                detail = "echo to a broadcast (icmp_echo_ignore_broadcasts)"
                return Drop(DropReason.NOT_FOR_US, detail)
            source = ns.source_address(packet.src)
        if source is None:
            return Drop(DropReason.NO_ROUTE, "no route for the echo reply")
        if packet.trace is not None:
            packet.trace.step(ns.name, "deliver", "ICMP echo request, reply sent", packet)
        data = packet.data
        message = icmpv4.echo_reply(data, packet.header_len)
        reply = ipv4.build(
            *(source, packet.src, ICMP, message),
            ttl=ns.sockets.settings.default_ttl,
            ident=ns.next_ident(),
            tos=ipv4.tos_of(data) & _TOS_MASK,
        )
        self.sent[icmpv4.ECHO_REPLY] += 1
        if packet.trace is None:
            ns.output(reply)
        else:
            response = Packet(reply)
            response.trace = packet.trace
            ns.ip.output_packet(response)
        return None

    def _note_path_mtu(self, packet: Packet) -> None:
        mtu = icmpv4.next_hop_mtu(packet.data, packet.header_len)
        if mtu is None or (quoted := packet.quoted()) is None:
            return
        dst = quoted.dst
        route = self._ns.route_output(dst)
        if route is None or route.type is not RouteType.UNICAST:
            return
        known = self.path_mtu(dst) or self._ns.devices[route.dev].mtu
        mtu = max(mtu, IPV4.min_path_mtu)
        if mtu >= known:
            return
        if len(self._path_mtus) >= MAX_PATH_MTUS:
            del self._path_mtus[next(iter(self._path_mtus))]
        self._path_mtus[dst] = (mtu, self._clock() + PATH_MTU_EXPIRES_S)
        self._ns.kernel.invalidate_flows()

    def path_mtu(self, dst: int) -> int | None:
        """The path MTU to ``dst`` that a router reported; None if there is none now."""
        if not self._path_mtus:
            return None
        found = self._path_mtus.get(dst)
        if found is None:
            return None
        if found[1] <= self._clock():
            del self._path_mtus[dst]
            return None
        return found[0]

    def cached_destinations(self) -> list[int]:
        """The destinations for which a router's report is in force."""
        found = [dst for dst in list(self._path_mtus) if self.path_mtu(dst) is not None]
        return sorted({*found, *(self.redirects.destinations() if self.redirects else ())})

    def flush_cache(self) -> None:
        """Forget what routers reported (``ip route flush cache``)."""
        self._path_mtus.clear()
        if self.redirects is not None:
            self.redirects.flush()
        self._ns.kernel.invalidate_flows()

    def path_mtu_expires_s(self, dst: int) -> int:
        """Whole seconds until a path MTU expires; 0 if there is none."""
        found = self._path_mtus.get(dst)
        return max(0, int(found[1] - self._clock())) if found is not None else 0

    # -- out -------------------------------------------------------------------------------------

    def send_error(self, packet: Packet, reason: IcmpError, mtu: int = 0) -> bool:
        """Send an error to the source of ``packet``; False if that is not allowed (icmp_send)."""
        if not self._may_answer(packet) or not self._allowed(packet.src, reason):
            return False
        kind, code = IPV4.icmp_errors[reason]
        return self._send(packet, kind, code, mtu)

    def send_redirect(self, packet: Packet, gateway: int) -> None:
        """Tell the source of ``packet`` to use another gateway for its destination."""
        if self._may_answer(packet):
            self._send(packet, icmpv4.REDIRECT, icmpv4.HOST, gateway)

    def _may_answer(self, packet: Packet) -> bool:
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

    def _send(self, packet: Packet, kind: int, code: int, rest: int) -> bool:
        ns, data, src, dst = self._ns, packet.data, packet.src, packet.dst
        # An error about a packet to a local address comes from that address.
        source = dst if ns.is_local(dst) else self._error_source(packet)
        if source is None:
            return False
        quoted = data[: IPV4.max_error_length - IPV4.header_len - icmpv4.HEADER_LEN]
        message = icmpv4.Icmp(kind, code, rest, quoted).emit()
        error = Packet(
            ipv4.build(
                source,
                src,
                ICMP,
                message,
                ttl=ns.sockets.settings.default_ttl,
                ident=ns.next_ident(),
                tos=ipv4.tos_of(data) & _TOS_MASK | _ERROR_TOS,
            )
        )
        # A redirect does not end the packet's way, so it is no part of its trace.
        error.trace = packet.trace if kind != icmpv4.REDIRECT else None
        self.sent[kind] += 1
        ns.ip.output_packet(error)
        return True

    def _error_source(self, packet: Packet) -> int | None:
        """Of several next hops back, the hash of the offending packet selects one."""
        ns = self._ns
        source = ns.source_address(packet.src)
        if source is None or not ns.main.multipaths:
            return source
        route = ns.route_output(packet.src, flow_hash=ns.path_hash(packet))
        return source if route is None else ns.preferred_source(route, packet.src)

    def _allowed(self, to: int, reason: IcmpError) -> bool:
        """icmp_ratelimit; path MTU discovery and the host's own packets are never limited."""
        if reason is IcmpError.TOO_BIG:
            return True
        if self._ns.is_local(to):
            return True
        now = self._clock()
        if not self._global.take(now):
            return False
        bucket = self._peers.get(to)
        if bucket is None:
            if len(self._peers) >= MAX_PEERS:
                del self._peers[next(iter(self._peers))]
            bucket = self._peers[to] = TokenBucket(1 / PEER_INTERVAL_S, PEER_BURST, now)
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
        ttl = self._ns.sockets.settings.default_ttl
        reset = Packet(
            ipv4.build(packet.dst, packet.src, TCP, body, ttl=ttl, ident=0, frag=ipv4.DF)
        )
        reset.trace = packet.trace
        self._ns.ip.output_packet(reset)
