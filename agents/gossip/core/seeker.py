"""Looks for missing members: those that failed, and seed addresses where none was found yet.

Source: serf's reconnect and retry-join.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.streams import MemberState
from podwire.emulator.base.backoff import BackoffPolicy

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from podwire.agents.gossip.core.members import MemberTable

# Waits between attempts to find members: at the start all begin together, later as in serf.
SEEK: Final = BackoffPolicy(0.05, 30.0)
# A member that has found no other in this many attempts may have links to only a few seeds.
ATTEMPTS_BEFORE_ASKING_ALL: Final = 3


class Seeker:
    """``seeds`` are addresses (ip, port) where others may be."""

    def __init__(
        self, table: MemberTable, seeds: Sequence[tuple[int, int]], rng: random.Random, now: float
    ) -> None:
        self.seeds = tuple(seed for seed in seeds if seed != (table.own.ip, table.own.port))
        self.next_at = now
        self._table = table
        self._rng = rng
        self._wait_s = SEEK.initial_s
        self._attempts = 0

    @property
    def is_new(self) -> bool:
        """True in the member's first minute."""
        return self._wait_s < SEEK.max_s

    @property
    def should_ask_all(self) -> bool:
        """True once trying one seed at a time has proved too slow."""
        return self._attempts > ATTEMPTS_BEFORE_ASKING_ALL

    def next_address(self, now: float, *, is_informed: bool) -> tuple[int, int] | None:
        """Return the address to exchange the state with in the attempt that is due, if any.

        In its first minute a member may be the one that does not know the others yet.  Later, the
        fewer are missing and the more there are to look for them, the less often one does.
        """
        records = self._table.unsorted()
        known = {(record.ip, record.port) for record in records}
        # The first exchange is with any member: what is expected may have changed long ago.
        missing = [seed for seed in self.seeds if seed not in known or not is_informed]
        missing += [(lost.ip, lost.port) for lost in self._table.lost()]
        alive = sum(record.state is MemberState.ALIVE for record in records)
        is_due = missing and (self.is_new or self._rng.random() * alive < len(missing))
        self.next_at = now + self._wait_s
        self._wait_s = SEEK.after(self._wait_s)
        self._attempts += 1
        return self._rng.choice(missing) if is_due else None
