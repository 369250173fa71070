"""Builds the values for direct tests of the gossip core.

Member number N has the name "nN" and the address N.  The member under test is number 1.
"""

from __future__ import annotations

import math
import random
from collections import deque
from typing import TYPE_CHECKING, Any

from podwire.agents.gossip.core.broadcasts import BroadcastQueue
from podwire.agents.gossip.core.health import Health
from podwire.agents.gossip.core.links.report import Report, with_report
from podwire.agents.gossip.core.members import MemberTable
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import Alive, Dead, Suspect, emit_message, parse_message
from podwire.agents.gossip.core.packets import emit_packet, parse_packet
from podwire.agents.gossip.core.selection import LinkKnowledge
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.core.streams import MemberRecord, MemberState, StreamReader
from podwire.agents.gossip.core.tags import NodeTags, emit_tags, parse_tags
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.gossip.core.exchange import Exchange
    from podwire.agents.gossip.core.membership import Membership
    from podwire.agents.gossip.core.messages import Message
    from podwire.agents.gossip.core.seeds import Seeds

ALIVE, SUSPECT, DEAD, LEFT = MemberState
LAN = GossipSettings()
PLAIN = GossipSettings(extensions=False)


def record(number: int, state: MemberState = ALIVE, **fields: Any) -> MemberRecord:
    """Return the record of a member that is no node."""
    return MemberRecord(f"n{number}", number, PORT, b"", 1, state)._replace(**fields)


def report(**problems: Iterable[int]) -> Report:
    return Report(**{kind: frozenset(peers) for kind, peers in problems.items()})


def node(
    number: int, state: MemberState = ALIVE, *, incarnation: int = 1, **problems: Iterable[int]
) -> MemberRecord:
    """Return the record of a node that reports problems, as in ``node(2, down=[3])``."""
    tags = NodeTags(number, (Prefix.parse(f"10.244.{number}.0/24"),), 8472, 8473)
    meta = with_report(tags.emit(), report(**problems))
    return record(number, state, incarnation=incarnation, meta=meta)


def node_without_report(number: int) -> MemberRecord:
    """Return the record of a node whose tags have no room for its link report."""
    tags = parse_tags(node(number).meta)
    del tags["links"]
    return record(number, meta=emit_tags(tags))


def alive(member: MemberRecord) -> Alive:
    return Alive(
        member.incarnation, member.name, member.ip, member.port, member.meta, member.versions
    )


def addresses(members: Iterable[MemberRecord]) -> list[int]:
    return sorted(member.ip for member in members)


def fixed_random(value: float) -> random.Random:
    """Return a generator whose ``random()`` always returns ``value``."""
    rng = random.Random(0)
    rng.random = lambda: value
    return rng


def just_before(time: float) -> float:
    return math.nextafter(time, -math.inf)


def just_after(time: float) -> float:
    return math.nextafter(time, math.inf)


def drain(items: Any) -> list[Any]:
    """Empty a list or a deque, and return what it held."""
    taken = list(items)
    items.clear()
    return taken


class Members:
    """A member table that has learned of the ``known`` members, and its outputs since then."""

    def __init__(
        self,
        *known: MemberRecord,
        own: MemberRecord | None = None,
        expected: Iterable[MemberRecord] = (),
        settings: GossipSettings = LAN,
        seeds: Seeds | None = None,
    ) -> None:
        self.events: deque[Any] = deque()
        self.health = Health()
        self.updates = BroadcastQueue(lambda: 3)
        self.table = MemberTable(
            own or record(1),
            settings,
            health=self.health,
            updates=self.updates,
            events=self.events,
            now=0.0,
            expected=list(expected),
            seeds=seeds,
        )
        for member in known:
            self.learn(member)
        self.outputs()

    def learn(self, member: MemberRecord, now: float = 0.0) -> None:
        """Deliver the messages that lead to a record; "n9" is the accuser."""
        self.table.alive(alive(member), now)
        if member.state is SUSPECT:
            self.table.suspect(Suspect(member.incarnation, member.name, "n9"), now)
        elif member.state is not ALIVE:
            accuser = member.name if member.state is LEFT else "n9"
            self.table.dead(Dead(member.incarnation, member.name, accuser), now)

    def outputs(self) -> tuple[list[Any], list[Message]]:
        """Return the events and the broadcasts since the last call."""
        broadcasts: list[bytes] = []
        while self.updates:
            broadcasts += self.updates.take(60_000)
        self.table.changes.clear()
        return drain(self.events), [parse_message(data) for data in dict.fromkeys(broadcasts)]


class KnownLinks(LinkKnowledge):
    """Knowledge of links that a test sets; ``hints`` are what the prober has reported."""

    def __init__(self) -> None:
        self.down: set[int] = set()
        self.unreliable: set[int] = set()
        self.probed_by_others: set[int] = set()
        self.useless_helpers: set[int] = set()
        self.has_loss = False
        self.hints: list[tuple[str, int]] = []

    def is_down(self, member: MemberRecord) -> bool:
        return member.ip in self.down

    def is_healthy(self, member: MemberRecord) -> bool:
        return member.ip not in self.down | self.unreliable

    def is_unreliable(self, member: MemberRecord) -> bool:
        return member.ip in self.unreliable

    def suspects_loss(self, member: MemberRecord) -> bool:
        return self.has_loss

    def is_probed_by_others(self, member: MemberRecord, now: float) -> bool:
        return member.ip in self.probed_by_others

    def may_reach(self, helper: MemberRecord, target: MemberRecord) -> bool:
        return helper.ip not in self.useless_helpers

    def probe_missed(self, member: MemberRecord, now: float) -> None:
        self.hints.append(("missed", member.ip))

    def answered_late(self, member: MemberRecord, now: float) -> None:
        self.hints.append(("late", member.ip))


def deliver(member: Membership, *messages: Message, sender: int = 2, now: float = 0.0) -> None:
    """Hand a member one packet."""
    packet = emit_packet([emit_message(message) for message in messages])
    member.receive_datagram(packet, sender, PORT, now=now)


def packets_of(member: Membership) -> list[tuple[int, list[Message]]]:
    """Return the destination and the messages of each packet that a member has to send."""
    return [(datagram.ip, parse_packet(datagram.data)) for datagram in member.datagrams_to_send()]


def events_of(member: Membership, kind: type = object) -> list[Any]:
    """Take all events of a member, and return those of one kind."""
    return [event for event in iter(member.next_event, None) if isinstance(event, kind)]


def stream_message(exchange: Exchange) -> Any:
    """Return the message that an exchange has to send, or None."""
    return StreamReader().receive_data(exchange.data_to_send())
