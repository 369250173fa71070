"""Divides a search among processes that share nothing but their numbers."""

from __future__ import annotations

from typing import NamedTuple


class Shard(NamedTuple):
    """One of ``total`` parts of a search.  It gets every run whose number has its remainder."""

    # From 0, although users count shards from 1.
    remainder: int = 0
    total: int = 1

    def divided(self, part: Shard) -> Shard:
        """Return a part of this shard.  Other shards may be divided differently, or not at all."""
        return Shard(self.remainder + self.total * part.remainder, self.total * part.total)

    def share_of(self, runs: int) -> int:
        """Return how many of a search's runs belong to this shard."""
        return len(range(self.remainder, runs, self.total))

    def number_in_search(self, number: int) -> int:
        """Return the number that a run of this shard has in the whole search; both count from 0."""
        return self.remainder + number * self.total

    def own_seed(self, seed: int) -> int:
        """Return a seed near a random one, which no other shard can get."""
        return seed - seed % self.total + self.remainder

    def __str__(self) -> str:
        return f"{self.remainder + 1}/{self.total}"
