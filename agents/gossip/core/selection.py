"""Chooses the members that get the next probe, gossip or request for an indirect ping."""

from __future__ import annotations

from bisect import bisect
from itertools import chain, islice
from typing import TYPE_CHECKING

from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.streams import MemberState

if TYPE_CHECKING:
    import random

    from podwire.agents.gossip.core.members import MemberTable
    from podwire.agents.gossip.core.settings import GossipSettings
    from podwire.agents.gossip.core.streams import MemberRecord


class LinkKnowledge:
    """What a member knows about its links: nothing, unless it routes (``links.router``)."""

    def is_down(self, member: MemberRecord) -> bool:
        """True if the link to a live member is known not to work."""
        return False

    def is_healthy(self, member: MemberRecord) -> bool:
        """True unless the link to a member is broken or in doubt."""
        return True

    def is_unreliable(self, member: MemberRecord) -> bool:
        """True if the link to a member works, but its latency or loss explains a missed ack."""
        return False

    def suspects_loss(self, member: MemberRecord) -> bool:
        """True if loss is the likely cause of a missed ack, and a link test can show that."""
        return False

    def is_probed_by_others(self, member: MemberRecord, now: float) -> bool:
        """True for a member that has a path but no link from here; its neighbors probe it."""
        return False

    def is_rerouting(self, member: MemberRecord, now: float) -> bool:
        """True if many links may have just failed, so that a member's silence proves nothing."""
        return False

    def is_isolated(self, now: float) -> bool:
        """True if all links have just become silent, which points to a problem of this member."""
        return False

    def may_reach(self, helper: MemberRecord, target: MemberRecord) -> bool:
        """True unless the link between two other members is reported as down."""
        return True

    def probe_missed(self, member: MemberRecord, now: float) -> None:
        """Take note that a member has not answered a regular probe in time."""

    def answered_late(self, member: MemberRecord, now: float) -> None:
        """Take note that a member has answered only the fallbacks of a probe."""


class Selection:
    """The choices of one member; they skip the links that ``links`` knows to be down."""

    def __init__(self, table: MemberTable, settings: GossipSettings, rng: random.Random) -> None:
        self.links = LinkKnowledge()
        self._table = table
        self._settings = settings
        self._rng = rng
        # The members that are still to be probed in this round, taken from the end.
        self._round: list[str] = []
        self._probes = 0
        # All names in order; empty when they have to be sorted again.
        self._in_order: list[str] = []
        # The next gossip targets, taken from the end.
        self._listeners: list[str] = []

    def member_arrived(self, name: str) -> None:
        """Give a member that is new or back a random place in the current round of probes."""
        self._in_order.clear()
        if name not in self._round:
            self._round.insert(self._rng.randint(0, len(self._round)), name)

    def live(self, count: int, *, besides: str = "") -> list[MemberRecord]:
        """Return random live members other than this one and ``besides``."""
        return self._sample(self._reachable(besides), count)

    def partners(self) -> list[MemberRecord]:
        """Return the member to exchange the state with, if there is any.

        TCP may still work where all pings are lost.
        """
        own, records = self._table.own_name, self._table.unsorted()
        alive = [each for each in records if each.state is MemberState.ALIVE and each.name != own]
        return self._sample([each for each in alive if not self.links.is_down(each)] or alive, 1)

    def helpers(self, target: MemberRecord) -> list[MemberRecord]:
        """Return the members to ask for an indirect ping."""
        reachable = self._reachable(target.name)
        useful = [each for each in reachable if self.links.may_reach(each, target)]
        return self._sample(useful, self._settings.indirect_probes)

    def _reachable(self, besides: str) -> list[MemberRecord]:
        excluded = (self._table.own_name, besides)
        return [
            record
            for record in self._table.unsorted()
            if record.state is MemberState.ALIVE
            and record.name not in excluded
            and not self.links.is_down(record)
        ]

    def _sample(self, records: list[MemberRecord], count: int) -> list[MemberRecord]:
        return records if len(records) <= count else self._rng.sample(records, count)

    # -- gossip ------------------------------------------------------------------------------------

    def listeners(self, now: float) -> list[MemberRecord]:
        """Return gossip targets: dead members too for a while, but none that left.

        Targets are chosen round robin, in a random order.  memberlist samples independently, and so
        more often misses a member.
        """
        count = self._settings.gossip_members
        if not self._settings.extensions:
            return self._sample(self._all_listeners(now), count)
        chosen: dict[str, MemberRecord] = {}
        is_refilled = False
        while len(chosen) < count and (self._listeners or not is_refilled):
            if not self._listeners:
                names = (record.name for record in self._all_listeners(now))
                self._listeners = [name for name in names if name not in chosen]
                self._rng.shuffle(self._listeners)
                is_refilled = True
            elif (record := self._listener(self._listeners.pop(), now)) is not None:
                chosen[record.name] = record
        return list(chosen.values())

    def _all_listeners(self, now: float) -> list[MemberRecord]:
        records = (self._listener(name, now) for name in self._table.names())
        return [record for record in records if record is not None]

    def _listener(self, name: str, now: float) -> MemberRecord | None:
        record = self._table.get(name)
        if record is None or name == self._table.own_name or self.links.is_down(record):
            return None
        if record.state in GONE and (
            record.state is MemberState.LEFT or self._table.is_long_gone(name, now)
        ):
            return None
        return record

    # -- probes ------------------------------------------------------------------------------------

    def next_to_probe(self, now: float) -> MemberRecord | None:
        """Return the target of the next regular probe.

        memberlist walks through a shuffled list, so some members wait for many intervals.  Here
        every second probe goes to the next member by name, which bounds that wait.
        """
        self._probes += 1
        if self._settings.extensions and self._probes % 2:
            return self._successor(now)
        return self._next_in_round(now)

    def _next_in_round(self, now: float) -> MemberRecord | None:
        is_refilled = False
        while self._round or not is_refilled:
            if not self._round:
                self._table.forget_old(now)
                self._round = [record.name for record in self._table.current(now)]
                self._rng.shuffle(self._round)
                is_refilled = True
            elif (record := self._probe_target(self._round.pop(), now)) is not None:
                return record
        return None

    def _successor(self, now: float) -> MemberRecord | None:
        """Return the member whose name comes next, and after the last name the first one."""
        if not self._in_order:
            self._in_order = sorted(self._table.names())
        place = bisect(self._in_order, self._table.own_name)
        for name in chain(islice(self._in_order, place, None), islice(self._in_order, place)):
            if (record := self._probe_target(name, now)) is not None:
                return record
        return None

    def _probe_target(self, name: str, now: float) -> MemberRecord | None:
        record = self._table.get(name)
        if record is None or record.state in GONE or name == self._table.own_name:
            return None
        return None if self.links.is_probed_by_others(record, now) else record
