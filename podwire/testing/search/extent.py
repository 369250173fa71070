"""Which runs a search consists of."""

from __future__ import annotations

from typing import NamedTuple

from podwire.testing.search.core.shards import Shard


class Extent(NamedTuple):
    """A search ends with the first of its two limits; it has at least one."""

    seed: int
    # The runs with faults, of all shards together.
    runs: int | None
    # The real time after which this process begins no more runs.
    budget_s: float | None = None
    shard: Shard = Shard()

    @property
    def own_runs(self) -> int | None:
        """The most runs with faults that this process does."""
        return None if self.runs is None else self.shard.share_of(self.runs)
