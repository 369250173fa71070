"""All sockets of one network namespace: demultiplexing, listeners, timers, output.

Input never sends.  A connection with pending output is put into the output queue, and ``poke``
notifies the driver, which then calls ``handle_timer`` to fire due timers and drain the queue.  A
burst of input therefore costs one round of output, and two sockets of one host cannot recurse into
each other.

The only IPv6 address is ::1.  Its segments pass from socket to socket without becoming packets.
"""

from __future__ import annotations

import errno
import heapq
from collections import defaultdict, deque
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.owner import CURRENT_OWNER
from podwire.emulator.net.addr import LOOPBACK6, format_ip
from podwire.emulator.net.stack.hooks import LocalDelivery
from podwire.emulator.net.stack.ip.family import IPV4
from podwire.emulator.net.stack.packet import ICMP, UDP, Drop, DropReason, IcmpError
from podwire.emulator.net.stack.sock.listener import TcpListener
from podwire.emulator.net.stack.sock.ping import PingSocket, PingSockets
from podwire.emulator.net.stack.sock.ports import check_local, pick_port, source_for_ipv6
from podwire.emulator.net.stack.sock.settings import SocketSettings
from podwire.emulator.net.stack.sock.syn_cookies import (
    PERIOD_S,
    keyed_hash,
    make_cookie,
    recover_syn,
)
from podwire.emulator.net.stack.sock.tcp import MIN_MSS, Endpoint, TcpConnection, TcpInfo
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.net.stack.sock.udp import IcmpReport, UdpSocket, UdpSockets, unreachable_error
from podwire.emulator.net.wire import icmpv4, tcp
from podwire.emulator.net.wire.tcp import ACK, FIN, RST, SYN
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, Segment, emit_packet, parse_segment

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace

# Half-open connections a listener keeps; Linux takes the smaller of tcp_max_syn_backlog (which
# grows with memory) and the backlog.  More SYNs get a cookie, or are dropped.
MAX_SYN_BACKLOG: Final = 1024
# Connections in TIME_WAIT; the oldest end early beyond it (net.ipv4.tcp_max_tw_buckets; one takes
# about 2 KB here).
MAX_TIME_WAIT: Final = 4096
# All connections of a namespace; a SYN beyond it is dropped, connect() gives ENOBUFS.
MAX_CONNECTIONS: Final = 65536
# Stateless replies (RST, SYN cookies) waiting for output; beyond it they are not sent.
MAX_REPLIES: Final = 1024
# A connection that replaces one in TIME_WAIT starts with a sequence number this far beyond the old
# one's (tcp_conn_request).
TIME_WAIT_REUSE_GAP: Final = 65535 + 2
TIME_WAIT_REUSE_DELAY_S: Final = 1.0  # net.ipv4.tcp_tw_reuse_delay

MAX_PACKET: Final = 65535  # an IPv4 packet's total length; lo's MTU is one more
ANY: Final = Endpoint(0, 0)
Key = tuple[int, int, int, int]
_LOOPBACK_HEADER_LEN: Final = 32  # TCP with timestamps


class SocketInfo(NamedTuple):
    """One socket for ``ss``: ``proto`` is ``tcp`` or ``udp``."""

    proto: str
    tcp: TcpInfo
    socket: TcpConnection | TcpListener | UdpSocket | None = None


class SocketTable(LocalDelivery):
    """The transport layer of one namespace."""

    def __init__(
        self, ns: SocketNamespace, *, clock: Callable[[], float], rng: random.Random
    ) -> None:
        """``clock`` gives seconds (the loop's time); ``rng`` ports and sequence numbers."""
        self._ns = ns
        self.settings = SocketSettings()
        self._clock = clock
        self._rng = rng
        self._secret = rng.getrandbits(64)
        self._connections: dict[Key, TcpConnection] = {}
        # When TCP last made progress with each neighbour; the neighbour table manages the keys.
        self.progress_at: dict[int, float] = {}
        self._listeners: dict[Endpoint, TcpListener] = {}
        self._syn_queue: dict[Key, TcpListener] = {}
        self._time_wait: dict[Key, TcpConnection] = {}
        # The namespace's SNMP counters of rare events, by their names in ``nstat``.
        self.mib: dict[str, int] = defaultdict(int)
        self._segments_in = 0
        self._segments_out = 0
        self._udp = UdpSockets(ns, rng, self.mib, self.settings)
        # Like raw sockets, they see ICMP errors and the segments that belong to no connection.
        self.raw_listeners: tuple[Callable[[Packet], None], ...] = ()
        self._ping = PingSockets(ns, rng, self.settings)
        self.log: Callable[[str], None] | None = None  # writes to the kernel log
        self._ready: deque[TcpConnection] = deque()
        self._replies: deque[bytes] = deque()
        self._heap: list[tuple[float, int, TcpConnection]] = []
        self._heap_count = 0
        self._ident = rng.getrandbits(16)
        self._flushing = False

    # -- opening sockets -----------------------------------------------------------------------

    def tcp_listen(self, ip: int, port: int, backlog: int = 128) -> TcpListener:
        """Listen at ``ip`` (0 is any) and ``port`` (0 is ephemeral), as with SO_REUSEADDR.

        Raises OSError: EADDRINUSE, EADDRNOTAVAIL.
        """
        check_local(self._ns, ip)
        if not port:
            free = pick_port(
                self._rng, self.settings, lambda candidate: self._listening(ip, candidate)
            )
            if free is None:
                raise OSError(errno.EADDRINUSE, "Address already in use")
            port = free
        elif self._listening(ip, port):
            raise OSError(errno.EADDRINUSE, "Address already in use")
        listener = TcpListener(self, Endpoint(ip, port), backlog)
        self._listeners[listener.local] = listener
        return listener

    def _listening(self, ip: int, port: int) -> bool:
        if ip:
            return self._listener_of((ip, port, 0, 0)) is not None
        return any(local.port == port and local.ip != LOOPBACK6 for local in self._listeners)

    def tcp_connect(
        self, remote: Endpoint, local: Endpoint = ANY, *, iss: int | None = None
    ) -> TcpConnection:
        """Start connecting; the SYN goes out with the next ``handle_timer``.

        ``iss`` chooses the first sequence number, by which a trace recognizes its probe.

        Raises OSError: ENETUNREACH or the error of a rejecting route, EADDRNOTAVAIL (address not
        ours, no port left), EADDRINUSE, ENOBUFS.
        """
        check_local(self._ns, local.ip)
        source = self._source_for(local.ip, remote.ip)
        if len(self._connections) >= MAX_CONNECTIONS:
            raise OSError(errno.ENOBUFS, "No buffer space available")
        port = local.port
        if not port:
            free = pick_port(
                self._rng,
                self.settings,
                lambda candidate: (
                    self._is_in_use((source, candidate, *remote))
                    or self._listening(source, candidate)
                ),
            )
            if free is None:
                raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")
            port = free
        key = (source, port, *remote)
        old = self._connections.get(key)
        if old is not None:
            if old.state is not State.TIME_WAIT:
                raise OSError(errno.EADDRINUSE, "Address already in use")
            if iss is None:
                iss = (old.snd.nxt + TIME_WAIT_REUSE_GAP) & SEQ_MASK
            self._forget(old)
        connection = self._new_connection(key, iss)
        self.mib["TcpActiveOpens"] += 1
        connection.connect()
        return connection

    def _source_for(self, bound: int, dst: int) -> int:
        if LOOPBACK6 in (bound, dst):
            return source_for_ipv6(self._ns, bound, dst)
        source = bound or self._ns.source_address(dst)
        if source is None or (bound and self._ns.route_rejection(dst, bound) is not None):
            raise unreachable_error(self._ns, dst, bound)
        return source

    def _is_in_use(self, key: Key) -> bool:
        """True if a connection has this key, unless tcp_tw_reuse frees it (tcp_twsk_unique)."""
        old = self._connections.get(key)
        if old is None:
            return False
        mode = self.settings.tw_reuse
        if not mode or (mode == 2 and key[2] != LOOPBACK6 and not self._ns.is_local(key[2])):
            return True
        return old.time_wait_age(self._clock()) < TIME_WAIT_REUSE_DELAY_S

    def udp_bind(
        self,
        ip: int = 0,
        port: int = 0,
        remote: Endpoint | None = None,
        *,
        reuse_address: bool = False,
    ) -> UdpSocket:
        """Open a UDP socket; see ``UdpSockets.bind``."""
        return self._udp.bind(ip, port, remote, reuse_address=reuse_address)

    def ping_open(self, source: int = 0) -> PingSocket:
        """Open an ICMP echo socket; see ``PingSockets.open``."""
        return self._ping.open(source)

    def _new_connection(self, key: Key, iss: int | None = None) -> TcpConnection:
        local, remote = Endpoint(key[0], key[1]), Endpoint(key[2], key[3])
        connection = TcpConnection(
            local,
            remote,
            iss=self._iss(key) if iss is None else iss,
            mss=self._mss(key),
            settings=self.settings,
        )
        connection.schedule = self._touch
        connection.mib = self.mib
        connection.opened_at = self._clock()
        self._connections[key] = connection
        return connection

    def _mss(self, key: Key) -> int:
        mtu = MAX_PACKET if key[2] == LOOPBACK6 else self._ns.route_mtu(key[2], key[0])
        return max(MIN_MSS, min(mtu, MAX_PACKET) - 40)

    def _iss(self, key: Key) -> int:
        """RFC 6528: a clock of 4 µs plus a keyed hash of the four-tuple."""
        return (int(self._clock() * 250_000) + keyed_hash(self._secret, key)) & SEQ_MASK

    # -- what arrives --------------------------------------------------------------------------

    def deliver(self, packet: Packet) -> Drop | None:
        """Take a TCP or UDP packet addressed to this namespace."""
        if packet.proto != 6:
            return self._udp.deliver(packet)
        self._segments_in += 1
        segment = parse_segment(
            packet.data, packet.header_len, packet.src, packet.dst, packet.gso_size
        )
        if segment is None:
            self.mib["TcpInCsumErrors"] += 1
            return Drop(DropReason.BAD_CHECKSUM, "TCP")
        key = (packet.dst, packet.dport, packet.src, packet.sport)
        connection = self._connections.get(key)
        if connection is None:
            for listener in self.raw_listeners:
                listener(packet)
            return self._deliver_to_listener(key, segment, None)
        state = connection.state
        if state is State.SYN_RECEIVED:
            return self._deliver_to_half_open(key, connection, segment)
        if state is State.CLOSED and segment.flags & ACK:
            # It has just ended, and stays in the table until its last segments are sent.
            return self._deliver_to_listener(key, segment, None)
        if state is State.TIME_WAIT and segment.flags & (SYN | ACK | RST) == SYN:
            # RFC 9293 section 3.10.7.4: a new connection may begin if its number is beyond the old.
            ahead = (segment.seq - connection.rcv.next) & SEQ_MASK
            if ahead < 0x80000000 and self._listener_of(key) is not None:
                iss = (connection.snd.nxt + TIME_WAIT_REUSE_GAP) & SEQ_MASK
                self._forget(connection)
                return self._deliver_to_listener(key, segment, iss)
        if packet.src in self.progress_at:
            before, now = (connection.snd.una, connection.rcv.next), self._clock()
            connection.receive_segment(segment, now=now)
            if before != (connection.snd.una, connection.rcv.next):
                self.progress_at[packet.src] = now
        else:
            connection.receive_segment(segment, now=self._clock())
        self._touch(connection)
        return None

    def wants(self, packet: Packet) -> bool:
        """True if a socket here takes a TCP or UDP packet: a connection, listener or UDP socket.

        A listener wants only the first segment of a connection: later ones are another program's.
        """
        if packet.proto != 6:
            return self._udp.wants(packet)
        key = (packet.dst, packet.dport, packet.src, packet.sport)
        if key in self._connections:
            return True
        is_first = tcp.flags_of(packet.data, packet.header_len) & (SYN | ACK | RST) == SYN
        listener = self._listener_of(key)
        if listener is None or is_first or listener.cookie_at is None:
            return is_first and listener is not None
        segment = parse_segment(
            packet.data, packet.header_len, packet.src, packet.dst, packet.gso_size
        )
        return segment is not None and self._syn_of_cookie(key, listener, segment) is not None

    def _listener_of(self, key: Key) -> TcpListener | None:
        listeners = self._listeners
        found = listeners.get(Endpoint(key[0], key[1]))
        if found is None:
            found = listeners.get(Endpoint(0, key[1]))
            if key[0] == LOOPBACK6 and found is not None and not found.dual_stack:
                return None
        return found

    def _loop_back(self, key: Key, segment: Segment) -> None:
        """Send a segment to ::1; ``key`` is that of its sender."""
        deliver = partial(self._deliver_loopback, key, segment)
        self.settings.loop_back(_LOOPBACK_HEADER_LEN + len(segment.payload), deliver)

    def _deliver_loopback(self, key: Key, segment: Segment) -> None:
        key = (key[2], key[3], key[0], key[1])
        self._segments_in += 1
        connection = self._connections.get(key)
        if connection is not None and connection.state is State.TIME_WAIT and segment.flags == SYN:
            self._forget(connection)
            connection = None
        if connection is None:
            self._deliver_to_listener(key, segment, None)
        elif connection.state is State.SYN_RECEIVED:
            self._deliver_to_half_open(key, connection, segment)
        else:
            connection.receive_segment(segment, now=self._clock())
            self._touch(connection)

    def _deliver_to_listener(self, key: Key, segment: Segment, iss: int | None) -> Drop | None:
        listener = self._listener_of(key)
        flags = segment.flags
        if flags & RST:
            return Drop(DropReason.NO_SOCKET, f"tcp port {key[1]}: RST for an unknown connection")
        if listener is not None and (syn := self._syn_of_cookie(key, listener, segment)):
            return self._accept_cookie(key, listener, syn, segment)
        if listener is None or flags & ACK:
            self._reset(key, segment)
            return Drop(DropReason.NO_SOCKET, f"tcp port {key[1]}")
        if not flags & SYN or flags & FIN:
            return Drop(DropReason.BAD_HEADER, "neither SYN nor ACK for a listening port")
        is_flooded = listener.half_open >= min(listener.backlog, MAX_SYN_BACKLOG)
        cookies = self.settings.syncookies
        if not listener.full and (cookies == 2 or (cookies and is_flooded)):
            self._send_cookie(key, listener, segment)
            return None
        if listener.full or is_flooded:
            listener.overflows += 1
            self.mib["TcpExtListenOverflows" if listener.full else "TcpExtTCPReqQFullDrop"] += 1
            return Drop(DropReason.QUEUE_FULL, f"tcp port {key[1]}: backlog is full")
        if len(self._connections) >= MAX_CONNECTIONS:
            return Drop(DropReason.QUEUE_FULL, "too many connections")
        self._open_passively(key, listener, segment, iss)
        return None

    def _send_cookie(self, key: Key, listener: TcpListener, syn: Segment) -> None:
        """Reply to a SYN without keeping a connection."""
        settings, now = self.settings, self._clock()
        if listener.cookie_at is None and settings.syncookies != 2 and self.log is not None:
            ip = "[::1]" if listener.local.ip == LOOPBACK6 else format_ip(listener.local.ip)
            text = f"Possible SYN flooding on port {ip}:{key[1]}. Sending cookies."
            self.log(f"TCP: request_sock_TCP: {text}")
        listener.cookie_at = now
        self.mib["TcpExtTCPReqQFullDoCookies"] += 1
        self.mib["TcpExtSyncookiesSent"] += 1
        scale = None if syn.options.wscale is None else settings.window_scale
        options = tcp.Options(mss=self._mss(key), wscale=scale, sack_ok=syn.options.sack_ok)
        cookie = make_cookie(keyed_hash(self._secret, key), syn, now)
        ack, window = (syn.seq + 1) & SEQ_MASK, min(settings.receive_buffer, 0xFFFF)
        self._reply(key, Segment(cookie, ack, SYN | ACK, window, b"", options))

    def _syn_of_cookie(self, key: Key, listener: TcpListener, segment: Segment) -> Segment | None:
        if listener.cookie_at is None or segment.flags & (SYN | ACK | RST) != ACK:
            return None
        now = self._clock()
        if now > listener.cookie_at + 2 * PERIOD_S or not self.settings.syncookies:
            return None
        return recover_syn(keyed_hash(self._secret, key), segment, now)

    def _accept_cookie(
        self, key: Key, listener: TcpListener, syn: Segment, ack: Segment
    ) -> Drop | None:
        """Create the connection as if it had replied to the SYN, and complete the handshake.

        With a full accept queue it stays half-open, where Linux forgets it: packets arrive in
        batches here, so the queue is often full for an instant.
        """
        self.mib["TcpExtSyncookiesRecv"] += 1
        if listener.half_open > MAX_SYN_BACKLOG or len(self._connections) >= MAX_CONNECTIONS:
            return self._overflow(key, listener)
        connection = self._open_passively(key, listener, syn, (ack.ack - 1) & SEQ_MASK)
        connection.segments_to_send(now=self._clock())
        return self._deliver_to_half_open(key, connection, ack)

    def _open_passively(
        self, key: Key, listener: TcpListener, syn: Segment, iss: int | None
    ) -> TcpConnection:
        connection = self._new_connection(key, iss)
        self._syn_queue[key] = listener
        listener.half_open += 1
        connection.accept(syn)
        return connection

    def _overflow(self, key: Key, listener: TcpListener) -> Drop:
        listener.overflows += 1
        self.mib["TcpExtListenOverflows"] += 1
        return Drop(DropReason.QUEUE_FULL, f"tcp port {key[1]}: accept queue is full")

    def _deliver_to_half_open(
        self, key: Key, connection: TcpConnection, segment: Segment
    ) -> Drop | None:
        listener = self._syn_queue.get(key)
        if listener is not None and listener.full and not segment.flags & (RST | SYN):
            # As Linux: ignore the ACK; the SYN,ACK is sent again later.
            return self._overflow(key, listener)
        connection.receive_segment(segment, now=self._clock())
        self._touch(connection)
        if listener is not None and connection.state is not State.SYN_RECEIVED:
            self._leave_syn_queue(key, listener)
            if connection.state is not State.CLOSED:
                self.mib["TcpPassiveOpens"] += 1
                listener.accept_queue.append(connection)
                listener.notify()
        return None

    def _leave_syn_queue(self, key: Key, listener: TcpListener) -> None:
        del self._syn_queue[key]
        listener.half_open -= 1

    def _reset(self, key: Key, segment: Segment) -> None:
        """Reset the sender of a segment without a connection (RFC 9293 section 3.10.7.1)."""
        if len(self._replies) >= MAX_REPLIES:
            return
        if segment.flags & ACK:
            reset = Segment(segment.ack, 0, RST, 0)
        else:
            reset = Segment(0, (segment.seq + segment.length) & SEQ_MASK, RST | ACK, 0)
        self.mib["TcpOutRsts"] += 1
        self._reply(key, reset)

    def _reply(self, key: Key, segment: Segment) -> None:
        """Send a segment that belongs to no connection."""
        if len(self._replies) >= MAX_REPLIES:
            return
        self._ident = (self._ident + 1) & 0xFFFF
        self._segments_out += 1
        if key[0] == LOOPBACK6:
            self._loop_back(key, segment)
            return
        ttl = self.settings.default_ttl
        self._replies.append(emit_packet(key[0], key[2], key[1], key[3], self._ident, segment, ttl))
        self._poke()

    def icmp_error(self, packet: Packet) -> None:
        """Deliver an ICMP error to the socket whose packet it quotes."""
        quoted = packet.quoted()
        if quoted is None or quoted.payload_len < 8:
            return
        for listener in self.raw_listeners:
            listener(packet)
        icmp_type, code = icmpv4.type_and_code(packet.data, packet.header_len)
        mtu = icmpv4.next_hop_mtu(packet.data, packet.header_len) or 0
        src, dst, sport, dport = quoted.src, quoted.dst, quoted.sport, quoted.dport
        match quoted.proto:
            case 6:
                connection = self._connections.get((src, sport, dst, dport))
                if connection is not None:
                    seq = tcp.seq_of(quoted.data, quoted.header_len)
                    connection.receive_icmp(icmp_type, code, mtu, seq)
                    self._touch(connection)
            case 17:
                local, remote = Endpoint(src, sport), Endpoint(dst, dport)
                self._udp.icmp_error(IcmpReport(icmp_type, code, packet.src, local, remote, mtu))
            case 1:
                self._ping.icmp_error(packet, icmp_type, code, mtu, quoted)

    def icmp_echo_reply(self, packet: Packet) -> None:
        """An ICMP echo reply arrived."""
        self._ping.echo_reply(packet)

    # -- timers and output ---------------------------------------------------------------------

    def _poke(self) -> None:
        if not self._flushing:
            self._ns.poke()

    def _touch(self, connection: TcpConnection) -> None:
        """Queue a connection for output."""
        if not connection.queued_for_output:
            connection.queued_for_output = True
            self._ready.append(connection)
            if len(self._ready) == 1:
                self._poke()

    def get_timer(self) -> float | None:
        """Return when to call ``handle_timer``: immediately if output is pending."""
        if self._ready or self._replies:
            return self._clock()
        heap = self._heap
        while heap and heap[0][0] != heap[0][2].timer_at:
            heapq.heappop(heap)  # its connection is closed, or has an earlier entry
        return heap[0][0] if heap else None

    def handle_timer(self) -> None:
        """Fire what is due and send what waits.

        What becomes due while sending (a connection of this host to itself) is left for the next
        call, so that one call is bounded.
        """
        now = self._clock()
        heap = self._heap
        while heap and heap[0][0] <= now:
            at, _, connection = heapq.heappop(heap)
            if at != connection.timer_at:
                continue  # an earlier entry was for this connection too
            connection.timer_at = None
            due = connection.get_timer()
            if due is not None and due <= now:
                connection.handle_timer(now=now)
                self._touch(connection)
            else:
                self._arm(connection)
        self._flushing = True
        try:
            for _ in range(len(self._replies)):
                self._ns.output(self._replies.popleft())
            for _ in range(len(self._ready)):
                self._flush(self._ready.popleft(), now)
        finally:
            self._flushing = False
        if self._ready or self._replies:
            self._ns.poke()

    def _flush(self, connection: TcpConnection, now: float) -> None:
        connection.queued_for_output = False
        (src, sport), (dst, dport) = connection.local, connection.remote
        for segment in connection.segments_to_send(now=now):
            self._ident = (self._ident + 1) & 0xFFFF
            size = segment.gso_size
            self._segments_out += -(-len(segment.payload) // size) if size else 1
            if dst == LOOPBACK6:
                self._loop_back((src, sport, dst, dport), segment)
                continue
            packet = emit_packet(
                src, dst, sport, dport, self._ident, segment, self.settings.default_ttl
            )
            drop = self._ns.output(packet, gso_size=segment.gso_size)
            if drop is not None and (drop.icmp is not None or drop.mtu):
                self._dropped(connection, segment, drop)
        state = connection.state
        if state is State.CLOSED:
            self._forget(connection)
            return
        if state is State.TIME_WAIT:
            self._keep_time_wait(connection)
        self._arm(connection)

    def _dropped(self, connection: TcpConnection, segment: Segment, drop: Drop) -> None:
        """Handle a segment that this host dropped like an ICMP error from a router."""
        icmp_type, code = IPV4.icmp_errors[drop.icmp or IcmpError.TOO_BIG]
        connection.receive_icmp(icmp_type, code, drop.mtu, segment.seq)

    def _arm(self, connection: TcpConnection) -> None:
        at = connection.get_timer()
        if at is not None and (connection.timer_at is None or at < connection.timer_at):
            connection.timer_at = at
            self._heap_count += 1
            heapq.heappush(self._heap, (at, self._heap_count, connection))

    def _keep_time_wait(self, connection: TcpConnection) -> None:
        self._time_wait[(*connection.local, *connection.remote)] = connection
        if len(self._time_wait) > MAX_TIME_WAIT:
            self.mib["TcpExtTCPTimeWaitOverflow"] += 1
            self._forget(next(iter(self._time_wait.values())))

    def _forget(self, connection: TcpConnection) -> None:
        key = (*connection.local, *connection.remote)
        connection.timer_at = None
        if self._connections.get(key) is connection:
            del self._connections[key]
            self.mib["TcpRetransSegs"] += connection.snd.retransmits
            self._time_wait.pop(key, None)
            listener = self._syn_queue.get(key)
            if listener is not None:
                self._leave_syn_queue(key, listener)

    # -- closing -------------------------------------------------------------------------------

    def remove_listener(self, listener: TcpListener) -> None:
        """Stop a listener; unaccepted connections are reset."""
        if self._listeners.get(listener.local) is not listener:
            return
        del self._listeners[listener.local]
        listener.forget_notify()
        for key in [key for key, parent in self._syn_queue.items() if parent is listener]:
            self._connections[key].abort()
        for connection in listener.accept_queue:
            connection.abort()
        listener.accept_queue.clear()

    def close(self, error: int = errno.ENETDOWN) -> None:
        """End every socket with ``error`` because the namespace is deleted; nothing is sent."""
        for listener in list(self._listeners.values()):
            self.remove_listener(listener)
        for connection in list(self._connections.values()):
            connection.abort(error)
            self._forget(connection)
        for sock in self._udp.all():
            sock.error = error
            sock.notify()
            sock.close()
        self._ready.clear()
        self._replies.clear()
        self._heap.clear()

    def reset_connections(self) -> None:
        """Reset all TCP connections, as if programs were killed."""
        for connection in list(self._connections.values()):
            connection.abort(errno.ECONNRESET)

    def forget_host(self, ip: int, died_at: float) -> None:
        """Reset the TCP connections with a host that died at a time of the clock.

        Those that are only being opened stay: their next SYN reaches it when it is back.
        """
        for connection in list(self._connections.values()):
            if (
                connection.remote.ip == ip
                and connection.opened_at < died_at
                and connection.state is not State.SYN_SENT
            ):
                connection.abort(errno.ECONNRESET)

    # -- snapshots -----------------------------------------------------------------------------

    def owner_of(
        self, proto: int, src: int, dst: int, sport: int, dport: int
    ) -> tuple[int, int] | None:
        """Return the user and group of the socket that is sending a packet; None without one.

        For ICMP, ``dport`` is type << 8 | code.  A node's daemons run as root.
        """
        if proto == tcp.PROTO:
            key = (src, sport, dst, dport)
            connection = self._connections.get(key)
            if connection is None or connection.state is State.TIME_WAIT:
                return None
            # Until it is accepted, a connection belongs to its listener.
            listener = self._listener_of(key)
            owner = connection.owner or (listener.owner if listener is not None else None)
        elif proto == ICMP and dport >> 8 == icmpv4.ECHO_REQUEST:
            owner = CURRENT_OWNER.get()
        elif proto == UDP and (sock := self._udp.find(Endpoint(src, sport), Endpoint(dst, dport))):
            owner = sock.owner or CURRENT_OWNER.get()
        else:
            return None
        return (0, 0) if owner is None else (owner.uid, owner.gid)

    def counters(self) -> dict[str, int]:
        """Return ``mib`` and the counters of every segment and datagram."""
        counts = defaultdict(int, self.mib)
        counts["TcpRetransSegs"] += counts["TcpExtTCPSynRetrans"]
        counts["TcpRetransSegs"] += sum(c.snd.retransmits for c in self._connections.values())
        counts["TcpInSegs"] = self._segments_in
        counts["TcpOutSegs"] = self._segments_out - counts["TcpRetransSegs"]
        counts["UdpInDatagrams"] = self._udp.received
        counts["UdpOutDatagrams"] = self._udp.sent
        counts["IcmpMsgOutType8"] = self._ping.sent
        return counts

    def sockets(self) -> tuple[SocketInfo, ...]:
        """Every socket: UDP by port, TCP listeners, then connections in order of creation."""
        rows = [
            SocketInfo(
                "udp",
                TcpInfo(
                    State.ESTABLISHED if sock.remote else State.CLOSED,
                    *(sock.receive_queue, 0, sock.local, sock.remote or Endpoint(0, 0)),
                    *(0, 0.0, 0),
                ),
                sock,
            )
            for sock in self._udp.all()
        ]
        for listener in self._listeners.values():
            queue, local = len(listener.accept_queue), listener.local
            info = TcpInfo(State.LISTEN, queue, listener.backlog, local, Endpoint(0, 0), 0, 0.0, 0)
            rows.append(SocketInfo("tcp", info, listener))
        rows += [
            SocketInfo("tcp", connection.info(), connection)
            for connection in self._connections.values()
            if connection.state is not State.CLOSED  # ended, about to be forgotten
        ]
        return tuple(rows)
