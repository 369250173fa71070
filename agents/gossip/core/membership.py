"""SWIM membership, compatible with memberlist; sans IO.

``MemberTable`` tracks membership and ``Prober`` detects failures.  Their broadcasts are queued,
piggybacked on every packet, and sent to a few random members immediately and in each gossip
interval, until the transmit limit for the cluster's size is reached.  Periodically two members
exchange their full state over TCP, which repairs lost updates.  Failed members and unresponsive
seed addresses are retried in the same way, so clusters that were started separately or partitioned
merge.  A node also has a ``Router``, which finds paths around broken links.

Source: hashicorp/memberlist, state.go; serf's reconnect.
"""

from __future__ import annotations

import functools
from collections import deque
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.broadcasts import BroadcastQueue
from podwire.agents.gossip.core.connections import Connections
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.events import AckedOnlyOverTcp, MessageRejected, TimeMissed
from podwire.agents.gossip.core.health import Health
from podwire.agents.gossip.core.joiner import Joiner
from podwire.agents.gossip.core.links.router import Router
from podwire.agents.gossip.core.member import GONE, Suspicion, emit_alive
from podwire.agents.gossip.core.members import MemberTable
from podwire.agents.gossip.core.messages import (
    SERF_VERSIONS,
    Ack,
    Alive,
    Dead,
    ErrorResponse,
    IndirectPing,
    Nack,
    Ping,
    Suspect,
    User,
    emit_message,
)
from podwire.agents.gossip.core.outbox import Outbox
from podwire.agents.gossip.core.packets import parse_packet
from podwire.agents.gossip.core.prober import PROBE_SEQUENCES, Prober
from podwire.agents.gossip.core.running_time import RunningTime
from podwire.agents.gossip.core.seeker import Seeker
from podwire.agents.gossip.core.selection import Selection
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.core.streams import MemberRecord, MemberState, PushPull
from podwire.agents.gossip.core.tags import NodeTags

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.exchange import Exchange
    from podwire.agents.gossip.core.host_load import HostLoad
    from podwire.agents.gossip.core.keyring import KeyRing
    from podwire.agents.gossip.core.links.paths import FastestPath
    from podwire.agents.gossip.core.links.report import LinkProblem
    from podwire.agents.gossip.core.messages import Message
    from podwire.agents.gossip.core.outbox import Datagram
    from podwire.agents.gossip.core.seeds import Seeds
    from podwire.agents.gossip.core.streams import StreamMessage

PORT: Final = 7946
# A member reports a pause of its process of at least this length; shorter ones are usual on a busy
# host.
REPORT_MISSED_S: Final = 2.0
# The number of members that probe a member when they learn that it is suspected.  Otherwise
# confirmations come by chance, and occasionally a death would take twice as long.
CONFIRMING: Final = 5
# While a cluster starts, its members share a busy host and respond late.  A member starts with one
# point of bad health for each group of this many other members.
MEMBERS_A_POINT: Final = 16


class Membership:
    """One member of a cluster.

    ``meta`` is the metadata it advertises, ``seeds`` are addresses (ip, port) where others may be.
    ``expected`` are members that start with it: they know each other, and this one, from the start.
    A node that begins alone finds the others through ``node_seeds`` instead; see ``Joiner``.
    With ``routes``, a member that is a node (``NodeTags``) finds paths around broken links, and
    never tries those to the ``unlinked`` nodes.
    """

    def __init__(
        self,
        name: str,
        ip: int,
        port: int = PORT,
        *,
        rng: random.Random,
        now: float,
        meta: bytes = b"",
        seeds: Sequence[tuple[int, int]] = (),
        settings: GossipSettings | None = None,
        versions: bytes = SERF_VERSIONS,
        keys: KeyRing | None = None,
        label: bytes = b"",
        expected: Collection[MemberRecord] = (),
        node_seeds: Seeds | None = None,
        routes: bool = False,
        unlinked: frozenset[str] = frozenset(),
    ) -> None:
        settings = self._settings = settings or GossipSettings()
        self._rng = rng
        self._keys = keys
        self._label = label
        self._events: deque[Event] = deque()
        # Called with "sent", "received", "missed" (a ping without a timely ack) or "fallback" (an
        # ack over TCP), an address and its messages; with none after a step.
        self.watchers: list[Callable[[str, int, Sequence[object]], None]] = []
        self._updates = self._broadcast_queue()
        self._user_updates = self._broadcast_queue()
        self._outbox = Outbox(self._updates, self._user_updates, keys=keys, label=label)
        self._connections = Connections(self._events, self.notify, keys=keys, label=label)
        self._health = Health(
            len(expected) // MEMBERS_A_POINT if settings.extensions else 0,
            is_enabled=settings.local_health,
        )
        own = MemberRecord(name, ip, port, meta, 1, MemberState.ALIVE, versions)
        self._size = 1 + len(expected)
        # The incarnation that was last sent to all members.
        self._announced = own.incarnation
        self._is_expected = bool(expected)
        # True if this member depends on a peer for the current records of the others.
        self._joins_later = not any(record.incarnation for record in expected)
        # True once another member has sent its full state.
        self.is_informed = False
        self._table = MemberTable(
            own,
            settings,
            health=self._health,
            updates=self._updates,
            events=self._events,
            now=now,
            expected=expected,
            seeds=node_seeds,
        )
        # Random initial delays, so that members do not act in lockstep.
        probe_at = now + rng.random() * settings.probe_interval_s
        self._selection = Selection(self._table, settings, rng)
        self._prober = Prober(
            self._table,
            self._selection,
            settings,
            health=self._health,
            sending=self,
            first_at=probe_at,
        )
        self._time = RunningTime(now)
        self.unlinked = unlinked
        self._router = self._start_router() if routes and settings.extensions else None
        # The missed time that has not yet affected the health.
        self._missed_s = 0.0
        self._gossip_at = now
        if not settings.extensions:
            self._gossip_at += rng.random() * settings.gossip_interval_s
        self._sync_at = now + rng.random() * settings.sync_interval_s
        self._seeker = Seeker(self._table, seeds, rng, now)
        # True while this member waits for any seed to answer its ping.
        self._has_asked_all = False
        self._joiner = None if node_seeds is None else self._new_joiner(node_seeds, now)

    def _start_router(self) -> Router:
        router = Router(
            self._table,
            self._prober,
            self._settings,
            outbox=self._outbox,
            exchange_state=self._sync,
            time=self._time,
            events=self._events,
            rng=self._rng,
            unlinked=self.unlinked,
        )
        self._selection.links = router.knowledge
        return router

    def _new_joiner(self, node_seeds: Seeds, now: float) -> Joiner:
        return Joiner(
            self._table,
            node_seeds,
            self._outbox,
            next_seq=self._prober.next_seq,
            join=functools.partial(self._sync, join=True),
            now=now,
        )

    def _broadcast_queue(self) -> BroadcastQueue:
        return BroadcastQueue(
            lambda: self._settings.transmit_limit(self._size),
            sheds_backlog=self._settings.extensions,
        )

    # -- what is known -----------------------------------------------------------------------------

    @property
    def own(self) -> MemberRecord:
        """This member."""
        return self._table.own

    @property
    def health(self) -> int:
        """0 to 7: how much this member distrusts its own failure detection."""
        return self._health.score

    @property
    def is_encrypted(self) -> bool:
        """True if this member has a key."""
        return self._keys is not None

    def members(self) -> list[MemberRecord]:
        """Return all members by name, including those that failed or left in the last 24 h."""
        return self._table.records()

    def member(self, name: str) -> MemberRecord | None:
        """A member by its name."""
        return self._table.get(name)

    @property
    def refuted_with(self) -> int:
        """See ``MemberTable``."""
        return self._table.refuted_with

    def suspicion(self, name: str) -> Suspicion | None:
        """The suspicion of a member, with its times on the caller's clock."""
        suspicion, missed_s = self._table.suspicion(name), self._time.missed_s
        if suspicion is None:
            return None
        until = self._table.deadline(name)
        return replace(suspicion, since=suspicion.since + missed_s, until=until + missed_s)

    def choose(self, count: int, *, besides: str = "") -> list[MemberRecord]:
        """Random live members other than this one and ``besides``."""
        return self._selection.live(count, besides=besides)

    @property
    def next_hops(self) -> Mapping[str, str]:
        """The first relay to each node that is not reached directly."""
        return {} if self._router is None else self._router.next_hops

    @property
    def is_full_mesh(self) -> bool:
        """True if no node reports anything that could cause a detour."""
        return self._router is None or self._router.is_full_mesh

    @property
    def fastest_paths(self) -> Mapping[str, FastestPath]:
        """The round trips of those detours that the metric ``latency`` has chosen."""
        return {} if self._router is None else self._router.fastest_paths

    def node_at(self, address: int) -> MemberRecord | None:
        """Return the live node at a member address, if this member routes."""
        return None if self._router is None else self._router.node_at(address)

    def path_to(self, name: str) -> list[str]:
        """Return the relays to a node, in order."""
        return [] if self._router is None else self._router.path_to(name)

    @property
    def link_problems(self) -> Mapping[str, LinkProblem]:
        """The problems that this node has found with its links to live nodes."""
        return {} if self._router is None else self._router.problems()

    @property
    def report_fits(self) -> bool:
        """False if this node's other tags leave too little room for its link report."""
        return self._router is None or self._router.report_fits

    @property
    def host_load(self) -> HostLoad:
        """Takes the readings of the host's run queue, which extend the links' timeouts."""
        return self._time.host_load

    # -- commands ----------------------------------------------------------------------------------

    def set_meta(self, meta: bytes) -> None:
        """Broadcast an update about this member."""
        self._table.set_meta(meta if self._router is None else self._router.with_own_report(meta))

    def observe_traffic(
        self,
        counters: Mapping[str, tuple[int, int]],
        *,
        now: float,
        family: int = 4,
        is_direct: bool = False,
    ) -> None:
        """Take the pod packets that a tunnel has sent to and received from each neighbor so far.

        With ``is_direct``, these are the ones between the nodes' own addresses, outside it.
        """
        if self._router is not None:
            now = self._own_time(now)
            self._router.observe_traffic(counters, family, now, is_direct=is_direct)
            self._follow_changes(now)

    def probe(self, name: str, *, now: float) -> None:
        """Probe a member immediately."""
        self._prober.probe(name, self._own_time(now))

    def join(self, ip: int, port: int, *, now: float) -> Exchange:
        """Exchange the full state with the member at an address."""
        return self._sync(ip, port, self._own_time(now), join=True)

    def mark_left(self, name: str, *, now: float) -> None:
        """Mark a member as left, whatever it reports: it is not expected back."""
        record = self._table.get(name)
        if record is not None:
            self._table.dead(Dead(record.incarnation, name, name), self._own_time(now))
            self._table.mark_left(name)

    def leave(self, *, now: float) -> None:
        """Announce leaving; ``has_left`` once enough members were notified."""
        self._table.leave(self._own_time(now))

    def leave_now(self, members: Iterable[MemberRecord], *, now: float) -> None:
        """Leave and notify ``members`` directly, which gossip it; this member may then exit."""
        self.leave(now=now)
        for member in members:
            self.send(member.ip, member.port, *self._leave_messages())

    def _leave_messages(self) -> tuple[Message, ...]:
        own = self.own
        return (Dead(own.incarnation, own.name, own.name),)

    @property
    def has_left(self) -> bool:
        """True when this member has finished leaving, and may exit."""
        alone = not self._selection.live(1)
        return self._table.is_leaving and (alone or self.own.name not in self._updates)

    def note_time(self, now: float) -> None:
        """Record the time after a command that takes none, so that no pause is inferred from it."""
        self._own_time(now)

    def _own_time(self, now: float) -> float:
        """The member's own time, which is paused while it does not run."""
        if not self._settings.extensions:
            return self._time.follow(now)
        before_s = self._time.missed_s
        time = self._time.convert(now)
        missed_s = self._time.missed_s - before_s
        if missed_s:
            self._missed_time(missed_s)
        return time

    def _missed_time(self, seconds: float) -> None:
        if abs(seconds) >= REPORT_MISSED_S:
            self._events.append(TimeMissed(seconds))
        # Others on the same host may have missed as much.
        self._missed_s += max(0.0, seconds)
        intervals = int(self._missed_s / self._settings.probe_interval_s)
        if intervals:
            self._missed_s -= intervals * self._settings.probe_interval_s
            self._health.worsen(intervals)

    # -- datagrams ---------------------------------------------------------------------------------

    def receive_datagram(self, data: bytes, ip: int, port: int, *, now: float) -> None:
        """Process a packet; an invalid one causes a ``MessageRejected`` event."""
        try:
            messages = parse_packet(data, keys=self._keys, label=self._label)
        except GossipMessageError as error:
            self._events.append(MessageRejected(ip, port, str(error)))
            return
        self.notify("received", ip, messages)
        now = self._own_time(now)
        for message in messages:
            self._take(message, ip, port, now)
            if self._table.changes:
                self._take_changes(now, ip)
        # Link tests follow the start of a stall, when an early probe is likeliest to fail.
        if not any(isinstance(each, Ping) and each.is_link_test for each in messages):
            self._prober.use_time(now)
        self._follow_changes(now)
        if self._events:
            self._size = self._table.size(now)

    def _take(self, message: Message, ip: int, port: int, now: float) -> None:
        match message:
            case Ping():
                if message.node in ("", self.own.name):
                    self._answer(message, message.source_ip or ip, message.source_port or port, now)
            case IndirectPing():
                to = (message.source_ip or ip, message.source_port or port)
                self._prober.ping_for(message, *to, now)
            case Ack():
                self._acked(message, ip, port, now)
            case Nack():
                self._prober.nacked(message.seq)
            case Alive():
                is_idle = not self._updates
                self._table.alive(message, now, by_itself=message.ip == ip)
                if is_idle:
                    self._put_off_gossip(now)
            case Suspect() | Dead() if (
                self._router and self._router.accusations.is_from_isolated_node(message, ip)
            ):
                pass
            case Suspect():
                self._take_suspicion(message, ip, now)
            case Dead():
                if self._router is not None and self._router.accusations.doubts(message, now):
                    self._table.suspect(Suspect(*message), now)
                else:
                    self._table.dead(message, now)
            case User(payload):
                self._take_user_message(payload, now)
            case _:
                pass

    def _take_suspicion(self, suspicion: Suspect, sender: int, now: float) -> None:
        if self._router is not None:
            self._router.accusations.correct_if_outdated(suspicion, sender)
        was_suspected = self._table.suspicion(suspicion.node) is not None
        self._table.suspect(suspicion, now)
        is_new = not was_suspected and self._table.suspicion(suspicion.node) is not None
        if is_new and self._settings.extensions and self._rng.random() * self._size < CONFIRMING:
            # Some members probe immediately, instead of in their regular order.
            self._prober.probe(suspicion.node, now)

    def _answer(self, ping: Ping, ip: int, port: int, now: float) -> None:
        self._table.heard(ping.source_node, ip)
        if self._joiner is not None:
            if self._table.is_leaving and ping.is_link_test:
                # An ack would make the sender join this member again and again.
                return
            self._joiner.pinged(ping, now)
        notice = self._table.death_notice(ping.source_node, ip) if self._settings.extensions else ()
        if ping.is_link_test:
            via = ip if ping.via == self.own.ip else ping.via
            messages = [emit_message(Ack(ping.seq)), *map(emit_message, notice)]
            self._outbox.send_exactly(
                ip, port, messages, via=via, family=ping.family, is_full_sized=ping.is_full_sized
            )
        else:
            self.send(ip, port, Ack(ping.seq, self._ack_payload()), *notice)
        if self._router is not None:
            self._router.pinged(ping, ip, now)

    def _acked(self, ack: Ack, ip: int, port: int, now: float) -> None:
        if self._has_asked_all and (ip, port) in self._seeker.seeds:
            self._has_asked_all = False
            if not self.is_informed:
                self._sync(ip, port, now, join=True)
        if self._joiner is not None:
            self._joiner.acked(ack.seq, now)
        if ack.seq < PROBE_SEQUENCES:
            self._prober.acked(ack.seq, now, ack.payload)
        elif self._router is not None:
            self._router.acked(ack.seq, ip, now)

    def _take_changes(self, now: float, sender: int = 0) -> None:
        """Pass on the member table's changes, which a message from ``sender`` may have caused."""
        changes, self._table.changes = self._table.changes, []
        for change in changes:
            if change.has_arrived:
                self._selection.member_arrived(change.name)
            if self._router is not None:
                self._router.member_changed(change, sender, now)

    def _follow_changes(self, now: float) -> None:
        """Pass the table's changes to the router and run its due timers, after every input."""
        self._take_changes(now)
        while self._router is not None and self._router.get_timer() <= now:
            self._router.handle_timer(now)
            self._take_changes(now)

    def _put_off_gossip(self, now: float) -> None:
        """Delay the gossip of updates that all members were sent and are still processing."""
        if self._settings.extensions and self._updates and not self._updates.is_urgent:
            wait_s = self._settings.gossip_interval_s * (1 + self._rng.random())
            self._gossip_at = max(self._gossip_at, now + wait_s)

    def send(self, ip: int, port: int, *messages: Message) -> None:
        """Send messages in one packet, with as many pending broadcasts as fit."""
        self._outbox.send(ip, port, messages)

    def datagrams_to_send(self) -> list[Datagram]:
        """What to send now."""
        if self._table.changes:
            self._follow_changes(self._time.last)
        if self.own.incarnation != self._announced:
            self._announced = self.own.incarnation
            self._announce_to_all()
        out = self._outbox.take()
        if self.watchers:
            self.notify()
            for datagram in out:
                messages = parse_packet(datagram.data, keys=self._keys, label=self._label)
                self.notify("sent", datagram.ip, messages)
        return out

    def notify(self, kind: str = "", ip: int = 0, messages: Sequence[object] = ()) -> None:
        """Call the ``watchers``."""
        for watcher in self.watchers:
            watcher(kind, ip, messages)

    def _announce_to_all(self) -> None:
        """Send this member's update directly to each member; gossip repairs losses."""
        own = self.own
        if not self._table.notifies_all or own.state is not MemberState.ALIVE:
            return
        others = (each for each in self._table.unsorted() if each.name != own.name)
        live = [each for each in others if each.state not in GONE]
        if self._router is not None and self._router.floods_own_record:
            live = [each for each in live if not NodeTags.are_in(each.meta)]
        self._outbox.send_to_each(live, emit_alive(own))

    def next_event(self) -> Event | None:
        """Return the oldest event that has not been fetched, or None."""
        if self._table.changes:
            self._follow_changes(self._time.last)
        return self._events.popleft() if self._events else None

    # -- streams -----------------------------------------------------------------------------------

    def accept_stream(self, ip: int, port: int) -> Exchange:
        """Serve a connection that another member has opened."""

        def respond(message: StreamMessage, now: float) -> StreamMessage | None:
            now = self._own_time(now)
            match message:
                case PushPull():
                    # The local state, before the peer's state is merged into it.
                    state = self._state(now, join=False)
                    self._merge(message, ip, now)
                    return state
                case User(payload):
                    self._take_user_message(payload, now)
                case Ping() if message.node == self.own.name:
                    return Ack(message.seq)
            return None

        return self._connections.accept(ip, port, respond)

    def ping_by_stream(self, member: MemberRecord, ping: Ping) -> None:
        """Ping a member where datagrams may be lost but connections work."""

        def respond(message: StreamMessage, now: float) -> None:
            if isinstance(message, Ack) and message.seq == ping.seq:
                if self._prober.is_pending(ping.seq):
                    self.notify("fallback", member.ip, (message,))
                    self._events.append(AckedOnlyOverTcp(member.name))
                self._prober.acked(ping.seq, self._own_time(now))

        self.notify("missed", member.ip, (ping,))
        self._connections.open(member.ip, member.port, ping, respond)

    def _sync(self, ip: int, port: int, now: float, *, join: bool = False) -> Exchange:
        def respond(message: StreamMessage, now: float) -> None:
            if isinstance(message, PushPull):
                is_joining = join and self._seeker.is_new
                self._merge(message, ip, self._own_time(now), is_joining=is_joining)
                if join and self._joiner is not None:
                    self._joiner.merged(self._own_time(now))
                    self._announce_to_all()
            elif isinstance(message, ErrorResponse):
                reason = f"the peer rejected our message: {message.reason}"
                self._events.append(MessageRejected(ip, port, reason))

        return self._connections.open(ip, port, self._state(now, join=join), respond)

    def _state(self, now: float, *, join: bool) -> PushPull:
        return PushPull(tuple(self._table.current(now)), join, self._user_state())

    def _merge(self, state: PushPull, sender: int, now: float, *, is_joining: bool = False) -> None:
        self._table.merge(state.members, now)
        self._merge_user_state(state.user_state, is_joining=is_joining)
        self._take_changes(now, sender)
        if self._router is not None and not self.is_informed:
            self._router.joined(now)
        self._follow_changes(now)
        self.is_informed = True
        self._size = self._table.size(now)

    # -- the program above memberlist; see ``serf.member`` -----------------------------------------

    def _ack_payload(self) -> bytes:
        """Return the payload of this member's acks."""
        return b""

    def ping_acked(self, name: str, round_trip_s: float, payload: bytes) -> None:
        """Handle a member's direct ack of a ping, with the application's ``payload``."""

    def _take_user_message(self, payload: bytes, now: float) -> None:
        """Handle a user message, which belongs to the application, such as serf."""

    def _user_state(self) -> bytes:
        """Return the application's part of the state that members exchange."""
        return b""

    def _merge_user_state(self, data: bytes, *, is_joining: bool) -> None:
        """Merge the application's part of a peer's state, from a join or a periodic exchange."""

    # -- time --------------------------------------------------------------------------------------

    def get_timer(self) -> float:
        """When ``handle_timer`` has something to do."""
        times = [self._prober.get_timer(), self._sync_at, self._seeker.next_at]
        suspicion_at = self._table.get_timer()
        if suspicion_at is not None:
            times.append(suspicion_at)
        if self._wants_gossip_tick:
            times.append(self._gossip_at)
        if self._router is not None:
            times.append(self._router.get_timer())
        if self._joiner is not None:
            times.append(self._joiner.get_timer())
        return self._time.set_timer(min(times))

    @property
    def _wants_gossip_tick(self) -> bool:
        """memberlist ticks regularly, so updates wait.  Here an idle member gossips immediately."""
        has_updates = bool(self._updates or self._user_updates) and self._size > 1
        return has_updates or not self._settings.extensions

    def handle_timer(self, *, now: float) -> None:
        """Run the timers that are due."""
        settings, now = self._settings, self._own_time(now)
        self._size = self._table.size(now)
        self._table.handle_timer(now)
        self._prober.handle_timer(now)
        if self._joiner is not None:
            self._joiner.handle_timer(now)
        if self._seeker.next_at <= now:
            self._seek(now)
        if self._sync_at <= now:
            self._sync_at = now + settings.sync_every_s(self._size)
            for member in self._selection.partners():
                self._sync(member.ip, member.port, now)
        self._follow_changes(now)
        if self._gossip_at <= now and self._wants_gossip_tick:
            self._gossip_at = now + settings.gossip_interval_s
            if self._updates or self._user_updates:
                self._outbox.gossip(self._selection.listeners(now))

    def _seek(self, now: float) -> None:
        address = self._seeker.next_address(now, is_informed=self.is_informed)
        if address is not None:
            self._sync(*address, now, join=True)
        is_waiting = self._joins_later and not self.is_informed
        if self._router is not None and is_waiting and self._seeker.should_ask_all:
            # This node may have few links.  It joins the first seed that answers.
            self._has_asked_all = True
            own = self.own
            ping = emit_message(Ping(0, "", own.ip, own.port, own.name, is_link_test=True))
            for ip, port in self._seeker.seeds:
                self._outbox.send_exactly(ip, port, [ping])
