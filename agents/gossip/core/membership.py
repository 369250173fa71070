"""SWIM membership, compatible with memberlist; sans IO.

``MemberTable`` tracks membership and ``Prober`` detects failures.  Their broadcasts are queued,
piggybacked on every packet, and sent to a few random members immediately and in each gossip
interval, until the transmit limit for the cluster's size is reached.  Periodically two members
exchange their full state over TCP, which repairs lost updates.  Failed members and unresponsive
seed addresses are retried in the same way, so clusters that were started separately or partitioned
merge.

Source: hashicorp/memberlist, state.go; serf's reconnect.
"""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.broadcasts import BroadcastQueue
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.events import MessageRejected, StreamWanted, TimeMissed
from podwire.agents.gossip.core.exchange import Exchange
from podwire.agents.gossip.core.health import Health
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
from podwire.agents.gossip.core.packets import (
    COMPOUND_HEADER,
    LENGTH_SIZE,
    MAX_COMPOUND,
    MAX_PACKET,
    emit_packet,
    parse_packet,
)
from podwire.agents.gossip.core.prober import Prober
from podwire.agents.gossip.core.running_time import RunningTime
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.core.streams import (
    MemberRecord,
    MemberState,
    PushPull,
    StreamReader,
    emit_stream,
)
from podwire.emulator.base.backoff import BackoffPolicy

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.exchange import StreamHandler
    from podwire.agents.gossip.core.keyring import KeyRing
    from podwire.agents.gossip.core.messages import Message
    from podwire.agents.gossip.core.streams import StreamMessage

PORT: Final = 7946
# Waits between attempts to find members: at the start all begin together, later as in serf.
SEEK: Final = BackoffPolicy(0.05, 30.0)
# A member that did not run for so long reports it; shorter pauses are usual on a busy host.
REPORT_MISSED_S: Final = 2.0
# How many members look themselves when they hear that one is suspected.  Without that confirmations
# come by chance, and occasionally a death would take twice as long.
CONFIRMING: Final = 5
# While a cluster starts, its members share a busy host and answer late: for so many others a member
# begins with one point of bad health.
MEMBERS_A_POINT: Final = 16
# Protocol versions from which on a member understands checksums.
_CRC_SINCE: Final = 5
# Around a message in a packet: label, CRC.
_HEADERS: Final = 5


class Datagram(NamedTuple):
    """What to send, and where to."""

    data: bytes
    ip: int
    port: int


class Membership:
    """One member of a cluster.

    ``meta`` is the metadata it advertises, ``seeds`` are addresses (ip, port) where others may be.
    ``expected`` are members that start with it: they know each other, and this one, from the start.
    ``can_relay`` is False for members that packets cannot go through when a link is broken.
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
        can_relay: Callable[[MemberRecord], bool] = lambda record: True,
    ) -> None:
        settings = self._settings = settings or GossipSettings()
        self._rng = rng
        self._keys = keys
        self._label = label
        self._seeds = tuple(seed for seed in seeds if seed != (ip, port))
        self._events: deque[Event] = deque()
        self._out: list[Datagram] = []
        # Called with "sent", "received" or "fallback" (an ack over TCP), an address and its
        # messages; with none after a step.
        self.watchers: list[Callable[[str, int, Sequence[object]], None]] = []
        self._space = MAX_PACKET - _HEADERS - len(label) - (keys.overhead if keys else 0)
        self._updates = BroadcastQueue(lambda: settings.transmit_limit(self._size))
        self._user_updates = BroadcastQueue(lambda: settings.transmit_limit(self._size))
        self._health = Health(len(expected) // MEMBERS_A_POINT)
        own = MemberRecord(name, ip, port, meta, 1, MemberState.ALIVE, versions)
        self._size = 1 + len(expected)
        # The incarnation that was last sent to all members.
        self._announced = own.incarnation
        self._is_expected = bool(expected)
        # True once another member has sent its full state.
        self.is_informed = False
        self._table = MemberTable(
            own,
            settings,
            rng,
            health=self._health,
            updates=self._updates,
            events=self._events,
            now=now,
            expected=expected,
            can_relay=can_relay,
        )
        # Random initial delays, so that members do not act in lockstep.
        probe_at = now + rng.random() * settings.probe_interval_s
        self._prober = Prober(
            self._table, settings, self._health, self, events=self._events, first_at=probe_at
        )
        self._time = RunningTime(now)
        # What of it has not changed the health yet.
        self._missed_s = 0.0
        self._gossip_at = now
        self._sync_at = now + rng.random() * settings.sync_interval_s
        self._seek_at = now
        self._seek_wait_s = SEEK.initial_s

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
        """All members by name, those too that failed or left in the last 24 h."""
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
        return replace(
            suspicion, since=suspicion.since + missed_s, until=suspicion.until + missed_s
        )

    def choose(self, count: int, *, besides: str = "") -> list[MemberRecord]:
        """Random live members other than this one and ``besides``."""
        return self._table.choose(count, besides=besides)

    @property
    def helpers(self) -> Mapping[str, str]:
        """Members that reach others which this one does not reach, by the name of the latter."""
        return self._prober.helpers

    # -- commands ----------------------------------------------------------------------------------

    def set_meta(self, meta: bytes) -> None:
        """Broadcast an update about this member."""
        self._table.set_meta(meta)

    def probe(self, name: str, *, now: float) -> None:
        """Probe a member immediately."""
        self._prober.probe(name, self._own_time(now))

    def join(self, ip: int, port: int, *, now: float) -> Exchange:
        """Exchange all that is known with the member at an address."""
        return self._sync(ip, port, self._own_time(now), join=True)

    def give_up(self, name: str, *, now: float) -> None:
        """Mark a member as left, whatever it reports: it is not expected back."""
        record = self._table.get(name)
        if record is not None:
            self._table.dead(Dead(record.incarnation, name, name), self._own_time(now))
            self._table.give_up(name)

    def leave(self, *, now: float) -> None:
        """Announce leaving; ``has_left`` once enough members were notified."""
        self._table.leave(self._own_time(now))

    def leave_now(self, members: Iterable[MemberRecord], *, now: float) -> None:
        """Leave and notify ``members`` directly, which gossip it; this member may then exit."""
        self.leave(now=now)
        for member in members:
            self.send(member.ip, member.port, *self._farewell())

    def _farewell(self) -> tuple[Message, ...]:
        own = self.own
        return (Dead(own.incarnation, own.name, own.name),)

    @property
    def has_left(self) -> bool:
        """True when this member may end."""
        alone = not self._table.choose(1)
        return self._table.is_leaving and (alone or self.own.name not in self._updates)

    def _own_time(self, now: float) -> float:
        """The member's own time, which is paused while it does not run."""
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
        """Take in a packet; what is wrong with it is a MessageRefused."""
        try:
            messages = parse_packet(data, keys=self._keys, label=self._label)
        except GossipMessageError as error:
            self._events.append(MessageRejected(ip, port, str(error)))
            return
        self.notify("received", ip, messages)
        now = self._own_time(now)
        for message in messages:
            self._take(message, ip, port, now)
        self._prober.use_time(now)
        if self._events:
            self._size = self._table.size(now)

    def _take(self, message: Message, ip: int, port: int, now: float) -> None:
        match message:
            case Ping():
                if message.node in ("", self.own.name):
                    to = (message.source_ip or ip, message.source_port or port)
                    self._table.heard(message.source_node, to[0])
                    ack = Ack(message.seq, self._ack_payload())
                    self.send(*to, ack, *self._table.obituary(message.source_node, to[0]))
                    if message.requester and message.requester not in self.helpers:
                        # If the link is broken, both ends need a relay.
                        self._prober.probe(message.requester, now)
            case IndirectPing():
                to = (message.source_ip or ip, message.source_port or port)
                self._prober.ping_for(message, *to, now)
            case Ack():
                self._prober.acked(message.seq, ip, now, message.payload)
            case Nack():
                self._prober.nacked(message.seq)
            case Alive():
                is_idle = not self._updates
                self._table.alive(message, now, by_itself=message.ip == ip)
                if is_idle:
                    self._put_off_gossip(now)
            case Suspect():
                is_new = self._is_alive(message.node)
                self._table.suspect(message, now)
                if is_new and self._rng.random() * self._size < CONFIRMING:
                    # Some members probe immediately, instead of in their regular order.
                    self._prober.probe(message.node, now)
            case Dead():
                self._table.dead(message, now)
            case User(payload):
                self._take_user_message(payload, now)
            case _:
                pass

    def _put_off_gossip(self, now: float) -> None:
        """Retransmit later what was sent to all: they are still processing it."""
        if self._updates and not self._updates.is_urgent:
            wait_s = self._settings.gossip_interval_s * (1 + self._rng.random())
            self._gossip_at = max(self._gossip_at, now + wait_s)

    def _is_alive(self, name: str) -> bool:
        record = self._table.get(name)
        return record is not None and record.state is MemberState.ALIVE

    def send(self, ip: int, port: int, *messages: Message) -> None:
        """Send messages in one packet, and as much news as fits."""
        emitted = [emit_message(message) for message in messages]
        space = self._space - COMPOUND_HEADER - sum(len(m) + LENGTH_SIZE for m in emitted)
        emitted += self._take_updates(space, MAX_COMPOUND - len(emitted))
        packet = emit_packet(emitted, keys=self._keys, label=self._label)
        self._out.append(Datagram(packet, ip, port))

    def _take_updates(self, space: int, count: int = MAX_COMPOUND) -> list[bytes]:
        """News of members first, then that of the program above."""
        updates = self._updates.take(space, count)
        if self._user_updates:
            space -= sum(len(message) + LENGTH_SIZE for message in updates)
            updates += self._user_updates.take(space, count - len(updates))
        return updates

    def datagrams_to_send(self) -> list[Datagram]:
        """What to send now."""
        if self.own.incarnation != self._announced:
            self._announced = self.own.incarnation
            if self._table.notifies_all and self.own.state is MemberState.ALIVE:
                self._announce_to_all()
        out, self._out = self._out, []
        if self.watchers:
            self.notify()
            for data, ip, _ in out:
                self.notify("sent", ip, parse_packet(data, keys=self._keys, label=self._label))
        return out

    def notify(self, kind: str = "", ip: int = 0, messages: Sequence[object] = ()) -> None:
        """Call the ``watchers``."""
        for watcher in self.watchers:
            watcher(kind, ip, messages)

    def _announce_to_all(self) -> None:
        """Send this member's update directly to each member; gossip repairs losses."""
        packet = emit_packet([emit_alive(self.own)], keys=self._keys, label=self._label)
        self._out += [
            Datagram(packet, record.ip, record.port)
            for record in self._table.unsorted()
            if record.state not in GONE and record.name != self.own.name
        ]

    def next_event(self) -> Event | None:
        """What happened, in order; None if there is nothing more."""
        return self._events.popleft() if self._events else None

    # -- streams -----------------------------------------------------------------------------------

    def accept_stream(self, ip: int, port: int) -> Exchange:
        """Another member has opened a connection."""

        def answer(message: StreamMessage, now: float) -> bytes:
            now = self._own_time(now)
            match message:
                case PushPull():
                    # What is known here, before it is mixed with what the other knows.
                    state = self._emit(self._state(now, join=False))
                    self._merge(message, now)
                    return state
                case User(payload):
                    self._take_user_message(payload, now)
                    return b""
                case Ping() if message.node == self.own.name:
                    return self._emit(Ack(message.seq))
                case _:
                    return b""

        def reject(reason: str) -> bytes:
            self._events.append(MessageRejected(ip, port, reason))
            return self._emit(ErrorResponse(reason))

        return Exchange(self._reader(), self._watched(ip, answer), reject)

    def ping_by_stream(self, member: MemberRecord, ping: Ping) -> None:
        """Ping a member where datagrams may be lost but connections work."""

        def answer(message: StreamMessage, now: float) -> bytes:
            if isinstance(message, Ack) and message.seq == ping.seq:
                if self._prober.is_pending(ping.seq):
                    self.notify("fallback", member.ip, (message,))
                self._prober.acked(ping.seq, member.ip, self._own_time(now))
            return b""

        self._connect(member.ip, member.port, ping, answer)

    def _sync(self, ip: int, port: int, now: float, *, join: bool) -> Exchange:
        def answer(message: StreamMessage, now: float) -> bytes:
            match message:
                case PushPull():
                    self._merge(message, self._own_time(now), is_joining=join and self._is_new)
                case ErrorResponse(reason):
                    self._events.append(
                        MessageRejected(ip, port, f"the peer rejected our message: {reason}")
                    )
                case _:
                    pass
            return b""

        return self._connect(ip, port, self._state(now, join=join), answer)

    def _connect(self, ip: int, port: int, first: StreamMessage, answer: StreamHandler) -> Exchange:
        def reject(reason: str) -> bytes:
            self._events.append(MessageRejected(ip, port, reason))
            return b""

        self.notify("sent", ip, (first,))
        exchange = Exchange(self._reader(), self._watched(ip, answer), reject, self._emit(first))
        self._events.append(StreamWanted(exchange, ip, port))
        return exchange

    def _watched(self, ip: int, answer: StreamHandler) -> StreamHandler:
        def watched(message: StreamMessage, now: float) -> bytes:
            self.notify("received", ip, (message,))
            if (reply := answer(message, now)) and self.watchers:
                self.notify("sent", ip, (self._reader().receive_data(reply),))
            return reply

        return watched

    def _reader(self) -> StreamReader:
        return StreamReader(keys=self._keys, label=self._label)

    def _emit(self, message: StreamMessage) -> bytes:
        return emit_stream(message, keys=self._keys, label=self._label)

    def _state(self, now: float, *, join: bool) -> PushPull:
        return PushPull(tuple(self._table.current(now)), join, self._user_state())

    def _merge(self, state: PushPull, now: float, *, is_joining: bool = False) -> None:
        self._table.merge(state.members, now)
        self._merge_user_state(state.user_state, is_joining=is_joining)
        self.is_informed = True
        self._size = self._table.size(now)

    # -- the program above memberlist; see ``serf.member`` -----------------------------------------

    def _ack_payload(self) -> bytes:
        """What answers to pings bring."""
        return b""

    def ping_acked(self, name: str, round_trip_s: float, payload: bytes) -> None:
        """A member acknowledged a ping directly."""

    def _take_user_message(self, payload: bytes, now: float) -> None:
        """A message of the program above has arrived."""

    def _user_state(self) -> bytes:
        """What the program above adds to the state that members exchange."""
        return b""

    def _merge_user_state(self, data: bytes, *, is_joining: bool) -> None:
        """Take in what the other's program added to its state, which this member joins or not."""

    # -- time --------------------------------------------------------------------------------------

    def get_timer(self) -> float:
        """When ``handle_timer`` has something to do."""
        times = [self._prober.get_timer(), self._sync_at, self._seek_at]
        suspicion_at = self._table.get_timer()
        if suspicion_at is not None:
            times.append(suspicion_at)
        if (self._updates or self._user_updates) and self._size > 1:
            times.append(self._gossip_at)
        return self._time.set_timer(min(times))

    def handle_timer(self, *, now: float) -> None:
        """Do what is due."""
        settings, now = self._settings, self._own_time(now)
        self._size = self._table.size(now)
        self._table.handle_timer(now)
        self._prober.handle_timer(now)
        if self._seek_at <= now:
            self._seek(now)
        if self._sync_at <= now:
            self._sync_at = now + settings.sync_every_s(self._size)
            for member in self._table.choose(1):
                self._sync(member.ip, member.port, now, join=False)
        if self._gossip_at <= now and (self._updates or self._user_updates):
            self._gossip_at = now + settings.gossip_interval_s
            self._gossip(now)

    def _gossip(self, now: float) -> None:
        for member in self._table.choose_listeners(now):
            updates = self._take_updates(self._space - COMPOUND_HEADER)
            if not updates:
                return
            crc = member.versions[1:2] >= bytes((_CRC_SINCE,))
            packet = emit_packet(updates, crc=crc, keys=self._keys, label=self._label)
            self._out.append(Datagram(packet, member.ip, member.port))

    @property
    def _is_new(self) -> bool:
        """True in the first minute."""
        return self._seek_wait_s < SEEK.max_s

    def _seek(self, now: float) -> None:
        """Retry a failed member, or a seed address where no member was found yet.

        In its first minute a member may be the one that does not know the others yet.  Later, the
        fewer are missing and the more there are to look for them, the less often one does.
        """
        records = self._table.unsorted()
        there = {(r.ip, r.port) for r in records}
        # The first exchange is with any member: what is expected may have changed long ago.
        missing = [seed for seed in self._seeds if seed not in there or not self.is_informed]
        missing += [(lost.ip, lost.port) for lost in self._table.lost()]
        alive = sum(record.state is MemberState.ALIVE for record in records)
        if missing and (self._is_new or self._rng.random() * alive < len(missing)):
            self._sync(*self._rng.choice(missing), now, join=True)
        self._seek_at = now + self._seek_wait_s
        self._seek_wait_s = SEEK.after(self._seek_wait_s)
