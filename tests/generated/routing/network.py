"""Runs the members of a graph on an event queue: datagrams, streams and tunnels."""

from __future__ import annotations

import functools
import heapq
import itertools
import random
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.gossip.core.events import MemberChanged, StreamWanted
from podwire.agents.gossip.core.links.traffic import ReadingPace
from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.membership import PORT, Membership
from podwire.agents.gossip.core.messages import PLAIN_VERSIONS, SERF_VERSIONS
from podwire.agents.gossip.core.serf.member import SerfMember
from podwire.agents.gossip.core.streams import MemberState
from tests.generated.routing.graph import FULL_SIZE
from tests.generated.routing.host import FIRST_IP, Host, planned_record
from tests.generated.routing.observation import number_of
from tests.generated.routing.wires import Wires

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.exchange import Exchange
    from podwire.agents.gossip.core.streams import MemberRecord
    from tests.generated.routing.graph import Graph, Link

LATENCY_S = 0.0005
TTL = 64
# In bytes: the IP and UDP headers, the outer IP header, and a small packet with all of its headers.
UDP_OVERHEAD = 28
TUNNEL_OVERHEAD = 20
SMALL_SIZE = 100
# The daemon reads the tunnel's counters often while it sends pod packets, and shortly afterwards.
BUSY_S = 2.0
IDLE_CHECK_S = 1.0
# Linux's first retransmission timeouts, and the daemon's limit for a whole exchange.
SYN_TIMEOUT_S = 1.0
DATA_TIMEOUT_S = 0.2
STREAM_TIMEOUT_S = 10.0
# A member whose timer is due this often without any time passing is stuck.
MAX_IMMEDIATE_TIMERS = 10_000


@dataclass
class Totals:
    """What all members have sent; bytes are payloads."""

    datagrams: int = 0
    datagram_bytes: int = 0
    stream_bytes: int = 0
    largest_datagram: int = 0
    largest_meta: int = 0


class _Packet(NamedTuple):
    """A packet in the tunnels; the kernel counts those of pods."""

    target: int
    arrive: Callable[[], None] | None
    size: int
    is_counted: bool


class Network:
    """The nodes of ``graph``, which the caller changes.  ``options`` go to each member."""

    def __init__(
        self,
        graph: Graph,
        seed: int,
        *,
        uses_serf: bool = True,
        member_class: Callable[..., Membership] | None = None,
        **options: Any,
    ) -> None:
        self.graph = graph
        self.now = 0.0
        self.rng = random.Random(seed)
        self.totals = Totals()
        self.link_updates = 0
        self.hosts: dict[int, Host] = {}
        # Called with an observer, a node and the node's new record when its state changes.
        self.on_state: Callable[[int, int, MemberRecord], None] = lambda *_: None
        self.on_link_update: Callable[[Host], None] = lambda host: None
        self._member_class = member_class or (SerfMember if uses_serf else Membership)
        self._versions = SERF_VERSIONS if uses_serf else PLAIN_VERSIONS
        self._options = options
        self._wires = Wires(graph, self.rng)
        self._queue: list[tuple[float, int, Callable[..., None], tuple[Any, ...]]] = []
        self._order = itertools.count()
        self._immediate_timers = 0

    # -- time --------------------------------------------------------------------------------------

    def later(self, seconds: float, action: Callable[..., None], *args: Any) -> None:
        """Schedule a call."""
        heapq.heappush(self._queue, (self.now + seconds, next(self._order), action, args))

    def run_until(self, end: float) -> None:
        """Let time pass."""
        queue = self._queue
        self._immediate_timers = 0
        while queue and queue[0][0] <= end:
            self.now, _, action, args = heapq.heappop(queue)
            action(*args)
        self.now = end

    def refresh_routes(self) -> None:
        """Bring the routes of all hosts up to date."""
        for host in self.hosts.values():
            if host.is_stale:
                host.refresh_routes()

    # -- processes ---------------------------------------------------------------------------------

    def start_all(self) -> None:
        """Start the nodes of the cluster file, which expect each other."""
        records = self._planned()
        for number in range(self.graph.size):
            self._start(number, records)

    def join(self, number: int) -> None:
        """Start a node that knows only the names and addresses of the others."""
        self._start(number, [each._replace(incarnation=0, meta=b"") for each in self._planned()])

    def kill(self, number: int) -> None:
        """Stop a node without a message."""
        self.hosts[number].is_running = False

    def restart(self, number: int) -> None:
        """Start a new process that remembers only the members that were alive."""
        old = self.hosts[number]
        known = [
            record._replace(incarnation=0, state=MemberState.ALIVE)
            for record in old.member.members()
            if record.state not in GONE
        ]
        self._start(number, known)
        if old.is_running:
            # The counters are the kernel's.
            self.hosts[number].sent, self.hosts[number].received = old.sent, old.received
        old.is_running = False

    def _planned(self) -> list[MemberRecord]:
        return [planned_record(number, self._versions) for number in range(self.graph.size)]

    def _start(self, number: int, known: list[MemberRecord]) -> None:
        own = planned_record(number, self._versions)
        member = self._member_class(
            own.name,
            own.ip,
            rng=random.Random(self.rng.random()),
            now=self.now,
            meta=own.meta,
            seeds=[(FIRST_IP + other, PORT) for other in range(self.graph.size)],
            versions=self._versions,
            expected=tuple(record for record in known if record.name != own.name),
            routes=True,
            **self._options,
        )
        host = self.hosts[number] = Host(number, member, self.now)
        self.later(0.0, self._drain, host)
        self.later(self.rng.random() * IDLE_CHECK_S, self._check_traffic, host, ReadingPace())

    def _drain(self, host: Host) -> None:
        """Handle a member's events, datagrams and timer after an input."""
        member, totals = host.member, self.totals
        host.is_stale = True
        while (event := member.next_event()) is not None:
            if isinstance(event, MemberChanged):
                host.update_member(event.member)
                if event.before is not event.member.state:
                    self.on_state(host.number, number_of(event.member.name), event.member)
            elif isinstance(event, StreamWanted):
                self._connect(host, event)
        for datagram in member.datagrams_to_send():
            self._send(host, datagram)
        if member.own.meta != host.meta:
            if host.update_meta():
                self.link_updates += 1
                self.on_link_update(host)
            totals.largest_meta = max(totals.largest_meta, len(host.meta))
        at = member.get_timer()
        if at != host.wakes_at:
            host.wakes_at = at
            if at <= self.now:
                self._immediate_timers += 1
                if self._immediate_timers > MAX_IMMEDIATE_TIMERS * self.graph.size:
                    raise RuntimeError(f"the timer of node {host.number} is always due")
            entry = (max(at, self.now), next(self._order), self._wake, (host, at))
            heapq.heappush(self._queue, entry)

    def _wake(self, host: Host, at: float) -> None:
        if host.is_running and host.wakes_at == at:
            host.wakes_at = None
            host.member.handle_timer(now=self.now)
            self._drain(host)

    def _check_traffic(self, host: Host, pace: ReadingPace) -> None:
        if host.is_running:
            host.member.observe_traffic(host.counters(), now=self.now)
            self._drain(host)
            is_busy = self.now - host.last_sent_at < BUSY_S
            pause_s = pace.next_pause_s(host.sent, self.now)
            self.later(pause_s if is_busy else IDLE_CHECK_S, self._check_traffic, host, pace)

    # -- packets -----------------------------------------------------------------------------------

    def _delay_s(self, link: Link, size: int) -> float:
        return LATENCY_S + self._wires.delay_s(link, size, self.now)

    def _send(self, host: Host, datagram: Any) -> None:
        totals, data = self.totals, datagram.data
        totals.datagrams += 1
        totals.datagram_bytes += len(data)
        totals.largest_datagram = max(totals.largest_datagram, len(data))
        link = source, target = host.number, datagram.ip - FIRST_IP
        size = len(data) + UDP_OVERHEAD
        # Version 0.3.0, the baseline, has no tunnel probes.
        if via := getattr(datagram, "via", 0):
            arrive = functools.partial(self.later, LATENCY_S, self._receive, source, target, data)
            # Releases before 0.7.0 pad no pings.
            size = (
                FULL_SIZE if getattr(datagram, "is_full_sized", False) else size + TUNNEL_OVERHEAD
            )
            packet = _Packet(target, arrive, size, is_counted=False)
            self._tunnel(host, via - FIRST_IP, packet, TTL)
        elif self._wires.passes(link, size, self.now):
            self.later(self._delay_s(link, size), self._receive, source, target, data)

    def _receive(self, source: int, target: int, data: bytes) -> None:
        host = self.hosts[target]
        if host.is_running:
            host.member.receive_datagram(data, FIRST_IP + source, PORT, now=self.now)
            self._drain(host)

    def send_pod_packet(
        self, source: int, target: int, arrive: Callable[[], None] | None, size: int = SMALL_SIZE
    ) -> None:
        """Send a packet by the nodes' routes; ``arrive`` is called if it reaches the target."""
        host = self.hosts[source]
        if host.is_running:
            self._route(host, _Packet(target, arrive, size, is_counted=True), TTL)

    def _route(self, host: Host, packet: _Packet, ttl: int) -> None:
        if host.is_stale:
            host.refresh_routes()
        hop = host.routes.get(packet.target)
        if hop is not None and ttl:
            self._tunnel(host, hop, packet, ttl)

    def _tunnel(self, host: Host, hop: int, packet: _Packet, ttl: int) -> None:
        """Send a packet to a neighbor.  To save events, a link without added latency has none."""
        if packet.is_counted:
            host.sent[hop] += 1
            host.last_sent_at = self.now
        link = (host.number, hop)
        if link in self.graph.tunnel_drops or not self._wires.passes(link, packet.size, self.now):
            return
        if delay_s := self._wires.delay_s(link, packet.size, self.now):
            self.later(delay_s, self._leave_tunnel, link, packet, ttl)
        else:
            self._leave_tunnel(link, packet, ttl)

    def _leave_tunnel(self, link: Link, packet: _Packet, ttl: int) -> None:
        previous, number = link
        host = self.hosts[number]
        if not host.is_running:
            return
        if packet.is_counted:
            host.received[previous] += 1
        if number == packet.target:
            if packet.arrive is not None:
                packet.arrive()
        elif number not in self.graph.not_forwarding:
            self._route(host, packet, ttl - 1)

    # -- streams -----------------------------------------------------------------------------------

    def _connect(self, client: Host, wanted: StreamWanted) -> None:
        target, deadline = wanted.ip - FIRST_IP, self.now + STREAM_TIMEOUT_S

        def on_syn() -> None:
            self._transmit(self.hosts[target], client.number, on_syn_ack, SYN_TIMEOUT_S, deadline)

        def on_syn_ack() -> None:
            server = self.hosts[target]
            accepted = server.member.accept_stream(FIRST_IP + client.number, PORT)
            self._write(client, wanted.exchange, server, accepted, deadline)

        self._transmit(client, target, on_syn, SYN_TIMEOUT_S, deadline)

    def _write(
        self, writer: Host, here: Exchange, reader: Host, there: Exchange, deadline: float
    ) -> None:
        data = here.data_to_send()
        self.totals.stream_bytes += len(data)

        def on_data() -> None:
            if reader.is_running:
                there.receive_data(data, now=self.now)
                self._drain(reader)
                self._write(reader, there, writer, here, deadline)

        if data:
            self._transmit(writer, reader.number, on_data, DATA_TIMEOUT_S, deadline)

    def _transmit(
        self, host: Host, target: int, arrive: Callable[[], None], timeout_s: float, deadline: float
    ) -> None:
        """Send a segment, and retransmit it with exponential backoff until the deadline.

        It counts as small, whatever it carries.
        """
        if not host.is_running or self.now > deadline:
            return
        link = (host.number, target)
        if self.hosts[target].is_running and self._wires.passes(link, SMALL_SIZE, self.now):
            self.later(self._delay_s(link, SMALL_SIZE), arrive)
        else:
            self.later(timeout_s, self._transmit, host, target, arrive, 2 * timeout_s, deadline)
