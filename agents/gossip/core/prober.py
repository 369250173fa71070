"""Failure detection: probes one member in each interval.

The target gets a ping.  If it does not respond in time, three other members ping it indirectly, and
it is pinged over TCP.  Without any response by the end of the interval, it is suspected.  Members
whose indirect ping fails send a Nack: a prober that does not even receive those is unhealthy
itself, and extends its timeouts.

If only an indirect ping succeeds, the direct link is broken and that member becomes a helper:
packets can be relayed through it, unless it does not forward.  The link is then probed in every
interval until it recovers or the target is gone.  The target learns from the ping which member
requested it, and probes that member, so both have a helper.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.gossip.core.events import PathChanged
from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.messages import Ack, IndirectPing, Nack, Ping, Suspect
from podwire.agents.gossip.core.streams import MemberState

if TYPE_CHECKING:
    from collections import deque

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.health import Health
    from podwire.agents.gossip.core.members import MemberTable
    from podwire.agents.gossip.core.messages import Message
    from podwire.agents.gossip.core.settings import GossipSettings
    from podwire.agents.gossip.core.streams import MemberRecord

# Pings for others at a time: with 1000 members all would have to lose their target together.
MAX_RELAYED: Final = 1024
# Who is probed out of turn has been silent already: others are asked this soon.
QUICK_TIMEOUT_S: Final = 0.1
# The share of an interval by which a probe may be early, to be sent when the process is awake
# anyway: to wake an idle process costs more than all else that a probe does.
SLACK: Final = 0.25
# How long a member's own answer is waited for when another one has reached it.
DIRECT_ACK_S: Final = 0.1


class Sending(Protocol):
    """How a prober reaches others."""

    def send(self, ip: int, port: int, *messages: Message) -> None: ...

    def ping_by_stream(self, member: MemberRecord, ping: Ping) -> None: ...

    def ping_acked(self, name: str, round_trip_s: float, payload: bytes) -> None: ...


@dataclass(slots=True)
class _Probe:
    member: MemberRecord
    since: float
    until: float
    # In regular order, or on request.
    in_turn: bool
    # None once others were asked.
    relay_at: float | None
    # Who was asked, by address.
    indirect: dict[int, str] = field(default_factory=dict)
    nacks: int = 0
    # Who has reached the member.
    helper: str = ""


@dataclass(slots=True)
class _Relayed:
    """A ping for another member, which wants to know the answer to its ``seq``."""

    ip: int
    port: int
    seq: int
    nack: bool
    until: float


class Prober:
    """Probes members, and pings for others.

    ``helpers`` are members that reach others which this one does not reach itself, by the name of
    the latter.  One that passes on no packets (``MemberTable.can_relay``) is there only if no other
    reaches the member.
    """

    def __init__(
        self,
        table: MemberTable,
        settings: GossipSettings,
        health: Health,
        sending: Sending,
        *,
        events: deque[Event],
        first_at: float,
    ) -> None:
        self.helpers: dict[str, str] = {}
        self._table = table
        self._settings = settings
        self._health = health
        self._sending = sending
        self._events = events
        self._seq = 0
        self._probes: dict[int, _Probe] = {}
        self._slack_s = SLACK * settings.probe_interval_s
        self._next_at = first_at
        # When to look again whether members with a helper can be reached directly.
        self._again_at: dict[str, float] = {}
        # The members with a broken link, also while no helper reaches them.
        self._broken: set[str] = set()
        self._relayed: dict[int, _Relayed] = {}

    def probe(self, name: str, now: float) -> None:
        """Probe a member out of turn, unless it is being probed."""
        member = self._table.get(name)
        if member is None or name == self._table.own_name or member.state in GONE:
            self._broken.discard(name)
            return
        if all(probe.member.name != name for probe in self._probes.values()):
            self._start(member, now, in_turn=False)

    def is_pending(self, seq: int) -> bool:
        """True if a probe still waits for its ack."""
        return seq in self._probes

    # -- messages ----------------------------------------------------------------------------------

    def ping_for(self, request: IndirectPing, ip: int, port: int, now: float) -> None:
        """Another member asks for a ping; ``ip`` and ``port`` are where it wants the answer."""
        if len(self._relayed) >= MAX_RELAYED:
            return
        seq = self._next_seq()
        until = now + self._settings.probe_timeout_s
        self._relayed[seq] = _Relayed(ip, port, request.seq, request.nack, until)
        ping = self._ping(request.node, seq)._replace(requester=request.source_node)
        self._sending.send(request.ip, request.port, ping)

    def acked(self, seq: int, ip: int, now: float, payload: bytes = b"") -> None:
        """A ping was answered from an address: that of the member or of one that was asked."""
        probe = self._probes.get(seq)
        if probe is not None and probe.relay_at is not None:
            self._sending.ping_acked(probe.member.name, now - probe.since, payload)
        if probe is not None:
            helper = self._responder(probe, ip)
            self._table.heard(probe.member.name, probe.member.ip)
            if not helper:
                self._succeed(seq, "", now)
            else:
                names = [*probe.indirect.values()]
                if not probe.helper or names.index(helper) < names.index(probe.helper):
                    probe.helper = helper
                known = self._table.get(helper)
                if known is not None and self._table.can_relay(known):
                    # The member's own answer, if there is one, has a shorter way.
                    probe.until = min(probe.until, now + DIRECT_ACK_S)
        relayed = self._relayed.pop(seq, None)
        if relayed is not None:
            self._sending.send(relayed.ip, relayed.port, Ack(relayed.seq))

    def _responder(self, probe: _Probe, ip: int) -> str:
        """The member that was asked and has sent the answer, "" for the probed one itself."""
        relays = self._table.can_relay
        if ip in probe.indirect or ip == probe.member.ip or not relays(probe.member):
            return probe.indirect.get(ip, "")
        # Members outside the cluster are behind a gateway, so which of them it was cannot be seen.
        members = map(self._table.get, probe.indirect.values())
        return next((each.name for each in members if each and not relays(each)), "")

    def nacked(self, seq: int) -> None:
        """An indirect ping got no response either."""
        if seq in self._probes:
            self._probes[seq].nacks += 1

    # -- time --------------------------------------------------------------------------------------

    def get_timer(self) -> float:
        """When ``handle_timer`` has something to do."""
        times = [self._next_at, *self._again_at.values()]
        times += [relayed.until for relayed in self._relayed.values()]
        for probe in self._probes.values():
            times.append(
                probe.until if probe.relay_at is None else min(probe.relay_at, probe.until)
            )
        return min(times)

    def handle_timer(self, now: float) -> None:
        """Do what is due."""
        for seq, relayed in list(self._relayed.items()):
            if relayed.until <= now:
                del self._relayed[seq]
                if relayed.nack:
                    self._sending.send(relayed.ip, relayed.port, Nack(relayed.seq))
        for seq, probe in list(self._probes.items()):
            if probe.relay_at is not None and probe.relay_at <= now:
                probe.relay_at = None
                self._ping_indirectly(seq, probe)
            if probe.until <= now:
                if probe.helper:
                    self._succeed(seq, probe.helper, now)
                else:
                    self._fail(seq, now)
        for name, at in list(self._again_at.items()):
            if at <= now:
                del self._again_at[name]
                self.probe(name, now)
        self.use_time(now)

    def use_time(self, now: float) -> None:
        """Send the next probe if it is about due; call it when something else has happened."""
        for name in self._table.claims:
            self.probe(name, now)
        is_probing = any(probe.in_turn for probe in self._probes.values())
        if self._next_at - self._slack_s <= now and not is_probing:
            self._next_at = now + self._settings.probe_interval_s
            member = self._table.next_to_probe(now)
            if member is not None:
                self._start(member, now, in_turn=True)

    def _start(self, member: MemberRecord, now: float, *, in_turn: bool) -> None:
        settings, seq = self._settings, self._next_seq()
        # Lifeguard: an unhealthy member waits longer before indirect pings and suspicion.
        patience = self._health.score + 1
        until = now + settings.probe_interval_s * patience
        relay_at = now + (settings.probe_timeout_s if in_turn else QUICK_TIMEOUT_S) * patience
        self._probes[seq] = _Probe(member, now, until, in_turn, relay_at)
        if in_turn:
            self._next_at = until
        ping = self._ping(member.name, seq)
        if member.state is MemberState.SUSPECT:
            # So it can refute immediately.
            accusation = Suspect(member.incarnation, member.name, self._table.own_name)
            self._sending.send(member.ip, member.port, ping, accusation)
        else:
            self._sending.send(member.ip, member.port, ping)

    def _ping_indirectly(self, seq: int, probe: _Probe) -> None:
        own, member = self._table.own, probe.member
        known = self._table.get(self.helpers.get(member.name, ""))
        helpers = self._table.choose_between(member.name, self._settings.indirect_probes)
        probe.indirect = {helper.ip: helper.name for helper in helpers}
        for helper in helpers:
            request = IndirectPing(
                seq, member.ip, member.port, member.name, True, own.ip, own.port, own.name
            )
            self._sending.send(helper.ip, helper.port, request)
        # Once more, as one of the packets may have been lost.
        ping = self._ping(member.name, seq)
        self._sending.send(member.ip, member.port, ping)
        if known is None:
            self._sending.ping_by_stream(member, ping)

    def _succeed(self, seq: int, helper: str, now: float) -> None:
        probe = self._probes.pop(seq)
        if probe.relay_at is not None:
            # The target or this member is starved of CPU time: wait longer next time.
            if probe.in_turn and now - probe.since > (probe.relay_at - probe.since) / 2:
                self._health.worsen(1)
            else:
                self._health.improve()
        if probe.in_turn:
            self._next_at = max(now, probe.since + self._settings.probe_interval_s)
        (self._broken.add if helper else self._broken.discard)(probe.member.name)
        self._set_helper(probe.member.name, helper, now)

    def _fail(self, seq: int, now: float) -> None:
        probe = self._probes.pop(seq)
        member = probe.member
        self._health.worsen(max(0, len(probe.indirect) - probe.nacks) if probe.indirect else 1)
        if probe.in_turn:
            self._next_at = now
        self._set_helper(member.name, "", now)
        if member.name in self._table.claims:
            self._table.not_found(member.name, now)
            return
        if self._table.is_awaited(member.name, now):
            return
        accusation = Suspect(member.incarnation, member.name, self._table.own_name)
        self._table.suspect(accusation, now, tuple(probe.indirect.values()))

    def _set_helper(self, name: str, helper: str, now: float) -> None:
        if self.helpers.get(name, "") != helper:
            self._events.append(PathChanged(name, helper))
        if helper:
            self.helpers[name] = helper
        else:
            self.helpers.pop(name, None)
        if name in self._broken:
            self._again_at[name] = now + (self._settings.probe_interval_s if helper else 0)
        else:
            self._again_at.pop(name, None)

    def _next_seq(self) -> int:
        self._seq = (self._seq + 1) & 0xFFFFFFFF
        return self._seq

    def _ping(self, name: str, seq: int) -> Ping:
        own = self._table.own
        return Ping(seq, name, own.ip, own.port, own.name)
