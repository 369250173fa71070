"""Joins a node that begins alone with the nodes at its seeds.

The node pings every seed whose node is not in its member table at that address.  It exchanges its
state with those that respond, one at a time, and skips those that an earlier exchange has
introduced.  Every node does so for as long as it runs, so groups that formed separately merge.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.messages import Ping, emit_message
from podwire.agents.gossip.core.streams import MemberState
from podwire.emulator.base.backoff import BackoffPolicy

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.members import MemberTable
    from podwire.agents.gossip.core.outbox import Outbox
    from podwire.agents.gossip.core.seeds import Seed, Seeds

# The waits between the pings of a seed.
RETRY: Final = BackoffPolicy(0.25, 4.0)
# How often seeds that can move are looked up.  A moved node cannot announce itself: its peers
# would send their responses to its old address.
LOOK_UP_S: Final = 1.0
# Fixed seeds are missing again only after ``serf force-leave -prune``.
CHECK_FIXED_S: Final = 30.0
# A node that starts later gets this long to join by itself, so that not all nodes connect to it.
HEAD_START_S: Final = 0.5
# A separately started node is a seed long before it runs.  From its first response, it gets this
# long to join through one member, whose gossip then introduces it to the others.
NEWCOMER_S: Final = 2.0
# If an exchange takes longer than this, the next one begins.
EXCHANGE_S: Final = 0.5


@dataclass(slots=True)
class _Attempt:
    """The pings of one seed, which all have the sequence number ``seq``."""

    seq: int
    ping_at: float
    # A seed that first responds after this time has started later than this node.
    newcomer_after: float
    wait_s: float = RETRY.initial_s
    has_responded: bool = False
    # When a newcomer's time to join by itself ends.
    join_at: float = -math.inf


class Joiner:
    """``join`` starts an exchange with an address and port, at the given time."""

    def __init__(
        self,
        table: MemberTable,
        seeds: Seeds,
        outbox: Outbox,
        *,
        next_seq: Callable[[], int],
        join: Callable[[int, int, float], object],
        now: float,
    ) -> None:
        self._table = table
        self._seeds = seeds
        self._outbox = outbox
        self._next_seq = next_seq
        self._join = join
        # One for each seed at most.
        self._attempts: dict[Seed, _Attempt] = {}
        # The members that are seeds, or have been.
        self._seeded: set[str] = set()
        self._look_up_at = now
        self._has_started = False
        self._busy_until = -math.inf

    def pinged(self, ping: Ping, now: float) -> None:
        """Look up an unknown sender, so that the ack reaches it.

        A sender that is no seed remembers an earlier run of this node, and may be its only contact.
        """
        known = self._table.get(ping.source_node)
        if not ping.source_ip or (known is not None and known.ip == ping.source_ip):
            return
        self._seeds.refresh()
        is_alone = self._table.size(now) == 1 and not self._table.is_leaving
        if is_alone and ping.source_node not in self._seeds.by_name and self._busy_until <= now:
            self._exchange(ping.source_ip, ping.source_port, now)

    def acked(self, seq: int, now: float) -> None:
        """Handle an ack, which may be that of a seed."""
        for attempt in self._attempts.values():
            if attempt.seq == seq:
                is_newcomer = self._seeds.can_move and now > attempt.newcomer_after
                if is_newcomer and not attempt.has_responded:
                    attempt.join_at = now + NEWCOMER_S
                attempt.has_responded = True
                self._busy_until = max(self._busy_until, now)

    def merged(self, now: float) -> None:
        """Continue with the next seed, because another member's state has arrived."""
        self._busy_until = now

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        times = (
            max(self._busy_until, attempt.join_at) if attempt.has_responded else attempt.ping_at
            for attempt in self._attempts.values()
        )
        return min((self._look_up_at, *times))

    def handle_timer(self, now: float) -> None:
        """Look the seeds up, and ping or join those that are due."""
        if now < self.get_timer():
            return
        self._update_attempts(now)
        self._release_former_seeds()
        for seed, attempt in self._attempts.items():
            if attempt.has_responded:
                if max(self._busy_until, attempt.join_at) <= now:
                    attempt.has_responded = False
                    attempt.ping_at = now + attempt.wait_s
                    self._exchange(seed.ip, seed.port, now)
            elif attempt.ping_at <= now:
                attempt.ping_at = now + attempt.wait_s
                attempt.wait_s = RETRY.after(attempt.wait_s)
                self._ping(seed, attempt.seq)

    def _update_attempts(self, now: float) -> None:
        self._seeds.refresh()
        self._look_up_at = now + (LOOK_UP_S if self._seeds.can_move else CHECK_FIXED_S)
        first_at = now + HEAD_START_S if self._has_started else now
        newcomer_after = now if self._has_started else now + NEWCOMER_S
        self._has_started = True
        self._attempts = {
            seed: self._attempts.get(seed) or _Attempt(self._next_seq(), first_at, newcomer_after)
            for seed in self._seeds.by_name.values()
            if self._is_missing(seed) and not self._table.is_leaving
        }

    def _release_former_seeds(self) -> None:
        """Stop expecting a failed node that was deleted, or whose address another one has taken."""
        seeds = self._seeds.by_name.keys()
        self._seeded = (self._seeded | seeds) & set(self._table.names())
        for name in sorted(self._seeded - seeds):
            self._table.mark_left(name)

    def _is_missing(self, seed: Seed) -> bool:
        """Return False for a member that has failed at its seed: ``Seeker`` retries those."""
        member = self._table.get(seed.name)
        if member is None or not seed.is_address_of(member):
            return True
        # A returning node may not find this one, if it has no access to the latest addresses.
        return member.state is MemberState.LEFT and self._seeds.can_move

    def _ping(self, seed: Seed, seq: int) -> None:
        own = self._table.own
        ping = Ping(seq, seed.name, own.ip, own.port, own.name, is_link_test=True)
        self._outbox.send_exactly(seed.ip, seed.port, [emit_message(ping)])

    def _exchange(self, ip: int, port: int, now: float) -> None:
        self._busy_until = now + EXCHANGE_S
        self._join(ip, port, now)
