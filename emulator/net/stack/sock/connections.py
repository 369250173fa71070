"""The TCP connections of one network namespace: their timers and their output.

Input never sends.  A connection with pending output is put into the output queue, and ``poke``
notifies the driver, which then calls ``handle_timer`` to fire due timers and drain the queue.  A
burst of input therefore costs one round of output, and two sockets of one host cannot recurse into
each other.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict, defaultdict, deque
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import Drop, IcmpError, Packet
from podwire.emulator.net.stack.sock.blackhole import BOTH, SILENT_RESET
from podwire.emulator.net.stack.sock.ports import pick_port
from podwire.emulator.net.stack.sock.settings import SocketSettings
from podwire.emulator.net.stack.sock.syn_cookies import (
    keyed_hash,
)
from podwire.emulator.net.stack.sock.tcp import MIN_MSS, Endpoint, TcpConnection
from podwire.emulator.net.stack.sock.tcp_state import CLOSED, ESTABLISHED, TIME_WAIT
from podwire.emulator.net.wire import tcp
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, Segment, emit_packet

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.sock.call_log import CallLog
    from podwire.emulator.net.stack.sock.listener import TcpListener
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace
    from podwire.emulator.net.stack.sock.observer import SocketObserver, SocketTap

# Connections in TIME_WAIT; the oldest end early beyond it (net.ipv4.tcp_max_tw_buckets; one takes
# about 2 KB here).
MAX_TIME_WAIT: Final = 4096
# All connections of a namespace; a SYN beyond it is dropped, connect() gives ENOBUFS.
MAX_CONNECTIONS: Final = 65536
# Stateless replies (RST, SYN cookies) waiting for output; beyond it they are not sent.
MAX_REPLIES: Final = 1024
MAX_PACKET: Final = 65535  # the limit of a packet's length field; lo's MTU is one more

Key = tuple[int, int, int, int]


class ConnectionTable:
    """The lowest layer of ``SocketTable``."""

    def __init__(
        self, ns: SocketNamespace, *, clock: Callable[[], float], rng: random.Random
    ) -> None:
        """``clock`` gives seconds (the loop's time); ``rng`` ports and sequence numbers."""
        self._ns = ns
        self.settings = SocketSettings()
        # The minimum retransmission timeout of new connections from or to a port.
        self.min_rto_s: dict[int, float] = {}
        self._clock = clock
        self._rng = rng
        self._secret = rng.getrandbits(64)
        self._connections: dict[Key, TcpConnection] = {}
        # When TCP or a program last made progress with each neighbour.  The neighbour table
        # manages the keys.
        self.progress_at: dict[int, float] = {}
        self._listeners: dict[tuple[int, int], TcpListener] = {}
        self._syn_queue: dict[Key, TcpListener] = {}
        # A plain dict finds its oldest item slowly after many deletions.
        self._time_wait: OrderedDict[Key, TcpConnection] = OrderedDict()
        # The namespace's SNMP counters of rare events, by their names in ``nstat``.
        self.mib: dict[str, int] = defaultdict(int)
        self._segments_in = 0
        self._segments_out = 0
        self.log: Callable[[str], None] | None = None  # writes to the kernel log
        self.observer: SocketObserver | None = None
        self.taps: tuple[SocketTap, ...] = ()
        # The calls of real programs, once the namespace has had any.
        self.real_calls: CallLog | None = None
        self._ready: deque[TcpConnection] = deque()
        self._replies: deque[tuple[bytes, str]] = deque()  # packets and their scopes
        # Timers as (time, tie-breaker, connection); only an entry at its ``timer_at`` is valid.
        self._heap: list[tuple[float, int, TcpConnection]] = []
        self._heap_count = 0
        self._ident = rng.getrandbits(16)
        self._flushing = False

    def _new_connection(self, key: Key, iss: int | None, device: str) -> TcpConnection:
        local, remote = Endpoint(key[0], key[1]), Endpoint(key[2], key[3])
        connection = TcpConnection(
            local,
            remote,
            iss=self._iss(key) if iss is None else iss,
            mss=self._mss(key, device),
            settings=self.settings,
        )
        if floors := self.min_rto_s:
            connection.snd.rtt.raise_floor(floors.get(key[1]) or floors.get(key[3], 0.0))
        connection.schedule = self._touch
        connection.mib = self.mib
        connection.device = device
        connection.opened_at = self._clock()
        self._connections[key] = connection
        return connection

    def free_endpoint(self, source: int, remote: Endpoint) -> Endpoint | None:
        """Return an ephemeral port of ``source`` that has no connection with ``remote``."""
        port = pick_port(
            self._rng, self.settings, lambda each: (source, each, *remote) in self._connections
        )
        return None if port is None else Endpoint(source, port)

    def adopt(self, connection: TcpConnection) -> None:
        """Add a restored connection, in place of an earlier one with its addresses."""
        key = (*connection.local, *connection.remote)
        if (old := self._connections.get(key)) is not None:
            self._forget(old)
        connection.schedule = self._touch
        connection.mib = self.mib
        connection.opened_at = self._clock()
        self._connections[key] = connection

    def _mss(self, key: Key, device: str) -> int:
        mtu = min(self._ns.route_mtu(key[2], key[0], device), MAX_PACKET)
        return max(MIN_MSS, mtu - family_of(key[2]).header_len - tcp.HEADER_LEN)

    def _iss(self, key: Key) -> int:
        """Return an initial sequence number: a 4 µs clock plus a keyed hash (RFC 6528)."""
        return (int(self._clock() * 250_000) + keyed_hash(self._secret, key)) & SEQ_MASK

    def _leave_syn_queue(self, key: Key, listener: TcpListener) -> None:
        del self._syn_queue[key]
        listener.half_open -= 1

    def _reply(self, key: Key, segment: Segment, device: str) -> None:
        """Send a segment that belongs to no connection."""
        if len(self._replies) >= MAX_REPLIES:
            return
        self._ident = (self._ident + 1) & 0xFFFF
        self._segments_out += 1
        src, sport, dst, dport = key
        ttl = self.settings.default_ttl if dst <= IP_MAX else self._ns.hop_limit(dst, device)
        packet = emit_packet(src, dst, sport, dport, self._ident, segment, ttl)
        self._replies.append((packet, device))
        self._poke()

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
            if self._replies:
                for _ in range(len(self._replies)):
                    packet, device = self._replies.popleft()
                    self._ns.output(packet, oif=device)
            for _ in range(len(self._ready)):
                self._flush(self._ready.popleft(), now)
        finally:
            self._flushing = False
        if self._ready or self._replies:
            self._ns.poke()

    def _flush(self, connection: TcpConnection, now: float) -> None:
        connection.queued_for_output = False
        (src, sport), (dst, dport) = connection.local, connection.remote
        device = connection.device
        ttl = self.settings.default_ttl if dst <= IP_MAX else self._ns.hop_limit(dst, device)
        for segment in connection.segments_to_send(now=now):
            self._ident = (self._ident + 1) & 0xFFFF
            size = segment.gso_size
            self._segments_out += -(-len(segment.payload) // size) if size else 1
            packet = emit_packet(src, dst, sport, dport, self._ident, segment, ttl)
            if connection.observer is not None:
                connection.observer.transmitted(segment)
            if connection.blackhole is BOTH:
                self._ns.count_drop(SILENT_RESET, Packet(packet))
                continue
            drop = self._ns.output(packet, gso_size=size, oif=device)
            if drop is not None and (drop.icmp is not None or drop.mtu):
                self._dropped(connection, segment, drop)
        state = connection.state
        if state is not ESTABLISHED:
            if state is CLOSED:
                self._forget(connection)
                return
            if state is TIME_WAIT:
                self._keep_time_wait(connection)
        self._arm(connection)

    def _dropped(self, connection: TcpConnection, segment: Segment, drop: Drop) -> None:
        """Handle a segment that this host dropped like an ICMP error from a router."""
        family = family_of(connection.remote.ip)
        icmp_type, code = family.icmp_errors[drop.icmp or IcmpError.TOO_BIG]
        connection.receive_icmp(icmp_type, code, drop.mtu, segment.seq)

    def _arm(self, connection: TcpConnection) -> None:
        at = connection.get_timer()
        if at is not None and (connection.timer_at is None or at < connection.timer_at):
            connection.timer_at = at
            self._heap_count += 1
            heapq.heappush(self._heap, (at, self._heap_count, connection))

    def _keep_time_wait(self, connection: TcpConnection) -> None:
        key = (*connection.local, *connection.remote)
        if key not in self._time_wait:
            # Its entry in the heap is for a retransmission, and would wake the node for nothing.
            connection.timer_at = None
        self._time_wait[key] = connection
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
