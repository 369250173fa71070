"""The client and the server of an imagined connection, which send what probes send.

After TCP's handshake, the client sends a full-size segment, and the server responds with another.
A datagram that reaches a socket is assumed to get a response.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.node.control.probing.full_size import MAX_PAYLOAD
from podwire.agents.node.control.probing.probes import PING_BYTES
from podwire.emulator.base import linux
from podwire.emulator.host.control.walks import CONNECT, FROM_CLIENT, FROM_SERVER
from podwire.emulator.net.stack.hooks import LocalDelivery
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import TCP, UDP, Drop, DropReason, IcmpError, Packet
from podwire.emulator.net.stack.sock.errors import connected_source, icmp_errno, raise_drop
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.wire import icmpv4, ip, ipv4, tcp, udp
from podwire.emulator.net.wire.tcp import ACK, PSH, RST, SYN
from podwire.emulator.net.wire.tcp_segment import Segment, emit_packet

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.node_messages import ProbeOutcome
    from podwire.emulator.net.stack.netns import NetNs

# Linux's ephemeral ports; the paths of a walk share their conntrack tables, so each takes the next.
_PORTS: Final = range(32768, 61000)
_CLIENT_SEQ: Final = 0x1000_0000
_SERVER_SEQ: Final = 0x2000_0000
_WINDOW: Final = 0xFFFF
_TOKEN: Final = b"podwire-diagnose"
_WORKS: Final[ProbeOutcome] = {
    "ok": True,
    "text": "",
    "answered": True,
    "round_trip_s": None,
    "failure": "",
}


class _Socket(NamedTuple):
    ns: NetNs
    src: int
    dst: int
    sport: int
    dport: int

    @classmethod
    def receiving(cls, ns: NetNs, packet: Packet) -> _Socket:
        return cls(ns, packet.dst, packet.src, packet.dport, packet.sport)

    @property
    def headers(self) -> int:
        return family_of(self.dst).header_len + tcp.HEADER_LEN

    @property
    def mss(self) -> int:
        return min(self.ns.route_mtu(self.dst, self.src) - self.headers, MAX_PAYLOAD)

    def send_segment(self, segment: Segment) -> Drop | None:
        ttl = self.ns.hop_limit(self.dst)
        data = emit_packet(self.src, self.dst, self.sport, self.dport, 0, segment, ttl)
        return self.ns.send(Packet(data))

    def send_datagram(self) -> Drop | None:
        body = udp.build(self.src, self.dst, self.sport, self.dport, _TOKEN)
        ttl = self.ns.hop_limit(self.dst)
        return self.ns.send(Packet(ip.build(self.src, self.dst, UDP, body, ttl=ttl, frag=ipv4.DF)))

    def send_ping(self) -> Drop | None:
        kind, ttl = family_of(self.dst).echo_request, self.ns.hop_limit(self.dst)
        message = icmpv4.Icmp(kind, 0, self.sport << 16 | 1, _TOKEN.ljust(PING_BYTES, b"\0"))
        data = ip.build_icmp(self.src, self.dst, message, ttl=ttl, frag=ipv4.DF)
        return self.ns.send(Packet(data))


class Ends:
    """The ends of one path that are on this machine.

    ``later`` queues an action until the current packet has been processed.
    """

    def __init__(
        self, protocol: str, path: int, later: Callable[[Callable[[], object]], None]
    ) -> None:
        self.protocol, self._later = protocol, later
        self._port = _PORTS[path % len(_PORTS)]
        self.stage = CONNECT
        self.outcome: ProbeOutcome | None = None
        self._full_size = True
        self._client: _Socket | None = None
        self._server: _Socket | None = None
        # The limit for the sender of each stage, from its peer or from its own kernel.
        self._mss: dict[int, int] = {}

    def open(self, ns: NetNs, dst: int, port: int, full_size: bool) -> None:
        """Send the client's first packet; without ``full_size``, TCP ends after the handshake."""
        self._full_size = full_size
        try:
            src = connected_source(ns, 0, dst, "")
            client = self._client = _Socket(ns, src, dst, self._port, port)
            if self.protocol != "tcp":
                raise_drop(client.send_datagram() if self.protocol == "udp" else client.send_ping())
                return
        except OSError as error:
            self._fail(f"not sent: {error.strerror}", "not-sent")
            return
        options = tcp.Options(mss=client.mss)
        drop = client.send_segment(Segment(_CLIENT_SEQ, 0, SYN, _WINDOW, b"", options))
        if drop is not None and drop.icmp is not None:
            family = family_of(dst)
            self._reject(icmp_errno(*family.icmp_errors[drop.icmp], family.version))

    def send_full_size(self) -> None:
        """Send the largest segment of the current stage that the sender believes to pass."""
        numbers = _CLIENT_SEQ + 1, _SERVER_SEQ + 1
        sock = self._client if self.stage == FROM_CLIENT else self._server
        if sock is None:
            return
        seq, ack = numbers if self.stage == FROM_CLIENT else numbers[::-1]
        size = min(sock.mss, self._mss[self.stage])
        # With MTU probing, TCP finds a size that passes without ICMP.
        payload = bytes(1 if sock.ns.sockets.settings.mtu_probing else max(size, 1))
        drop = sock.send_segment(Segment(seq, ack, ACK | PSH, _WINDOW, payload))
        if drop is not None and drop.mtu:
            self._mss[self.stage] = drop.mtu - sock.headers

    def deliver(self, ns: NetNs, packet: Packet, *, is_open: bool) -> Drop | None:
        """Take a segment or a datagram; ``is_open`` means that a real server would accept it."""
        sock = _Socket.receiving(ns, packet)
        if packet.proto == TCP:
            return self._take_segment(sock, packet, is_open)
        if sock == self._client:
            self._finish(_WORKS)
        elif not is_open:
            detail = f"udp port {packet.dport}"
            return Drop(DropReason.NO_SOCKET, detail, icmp=IcmpError.PORT_UNREACHABLE)
        elif self._server is None:
            self._server = sock
            self._later(sock.send_datagram)
        return None

    def _take_segment(self, sock: _Socket, packet: Packet, is_open: bool) -> Drop | None:
        data, at = packet.data, packet.header_len
        flags = tcp.flags_of(data, at)
        if sock not in (self._client, self._server) and not (flags == SYN and is_open):
            if flags & RST:
                detail = f"tcp port {sock.sport}: RST for an unknown connection"
                return Drop(DropReason.NO_SOCKET, detail)
            reset = Segment(0, tcp.seq_of(data, at) + 1, RST | ACK, 0)
            if flags & ACK:
                reset = Segment(tcp.ack_of(data, at), 0, RST, 0)
            self._later(partial(sock.send_segment, reset))
            return Drop(DropReason.NO_SOCKET, f"tcp port {sock.sport}")
        if flags & RST:
            if sock == self._client and self.stage == CONNECT:
                self._reject(linux.ECONNREFUSED)
        elif flags == SYN:
            self._server = sock
            self._mss[FROM_SERVER] = tcp.mss_of(data, at) or MAX_PAYLOAD
            options = tcp.Options(mss=sock.mss)
            reply = Segment(_SERVER_SEQ, _CLIENT_SEQ + 1, SYN | ACK, _WINDOW, b"", options)
            self._later(partial(sock.send_segment, reply))
        elif flags & SYN and self._full_size:
            self._mss[FROM_CLIENT] = tcp.mss_of(data, at) or MAX_PAYLOAD
            self._advance(FROM_CLIENT)
        elif sock == self._server:
            self._advance(FROM_SERVER)
        else:
            self._finish(_WORKS)
        return None

    def _advance(self, stage: int) -> None:
        if self.stage < stage:
            self.stage = stage
            self._later(self.send_full_size)

    def take_echo_reply(self, ns: NetNs) -> None:
        """Take the reply to a ping."""
        if self._client is not None and ns is self._client.ns:
            self._finish(_WORKS)

    def take_error(self, ns: NetNs, packet: Packet) -> None:
        """Take an ICMP error, which ends a connection only before it is established."""
        client, quoted = self._client, packet.quoted()
        if client is None or quoted is None or self.stage != CONNECT:
            return
        if (ns, quoted.src, quoted.dst) == client[:3]:
            kind, code = icmpv4.type_and_code(packet.data, packet.header_len)
            self._reject(icmp_errno(kind, code, family_of(packet.src).version))

    def _reject(self, number: int) -> None:
        is_refused = number == linux.ECONNREFUSED and self.protocol != "icmp"
        self._fail(f"response: {linux.strerror(number)}", "refused" if is_refused else "")

    def _fail(self, text: str, failure: str) -> None:
        answered = failure != "not-sent"
        self._finish(
            {
                "ok": False,
                "text": text,
                "answered": answered,
                "round_trip_s": None,
                "failure": failure,
            }
        )

    def _finish(self, outcome: ProbeOutcome) -> None:
        self.outcome = self.outcome or outcome


def trace_filter(ends: Ends) -> TraceFilter:
    """Return the filter for the packets of a path's current stage."""
    if ends.protocol != "tcp":
        return TraceFilter.udp(_TOKEN) if ends.protocol == "udp" else TraceFilter.icmp(0, 1, _TOKEN)
    if ends.stage == CONNECT:
        return TraceFilter.tcp(_CLIENT_SEQ)
    return TraceFilter.tcp((_CLIENT_SEQ if ends.stage == FROM_CLIENT else _SERVER_SEQ) + 2, 1)


class ImaginedSockets(LocalDelivery):
    """Passes a namespace's packets to the ``current`` ends, unless the ``daemon`` takes them."""

    def __init__(
        self, ns: NetNs, current: Callable[[], Ends], daemon: Callable[[Packet], bool] | None
    ) -> None:
        self._ns, self._current, self._daemon = ns, current, daemon
        # The sockets of real programs are invisible.
        self._has_programs = ns.delivery is not ns.sockets

    def deliver(self, packet: Packet) -> Drop | None:
        """See ``LocalDelivery``."""
        is_bound = self._ns.sockets.wants(packet)
        if is_bound and self._daemon is not None and self._daemon(packet):
            return None
        return self._current().deliver(self._ns, packet, is_open=is_bound or self._has_programs)

    def icmp_error(self, packet: Packet) -> None:
        """See ``LocalDelivery``."""
        self._current().take_error(self._ns, packet)

    def icmp_echo_reply(self, packet: Packet) -> None:
        """See ``LocalDelivery``."""
        self._current().take_echo_reply(self._ns)

    def close(self) -> None:
        """See ``LocalDelivery``; no namespace is deleted inside a sandbox."""
