"""Measures how often a run fails in real time, by repeating it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import counted
from podwire.testing.search.runs import Outcome
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.search.realtime.pool import RealPool
    from podwire.testing.search.runs import Run

REPLAYS: Final = 5


class Rate(NamedTuple):
    """The outcomes of the repetitions of one run."""

    # Those with the failure in question, the least starved first, and those with any other.
    same: tuple[Outcome, ...] = ()
    other: tuple[Outcome | Died, ...] = ()
    # Those that passed or were skipped.
    passed: tuple[Outcome, ...] = ()
    # How many failed only while the host was overloaded.
    discarded: int = 0

    @property
    def total(self) -> int:
        """The number of repetitions."""
        return len(self.same) + len(self.other) + len(self.passed) + self.discarded

    def share(self, noun: str) -> str:
        """Return how often the failure occurred, such as "4 of 5 replays"."""
        return f"{len(self.same)} of {counted(self.total, noun)}"

    def remarks(self) -> list[str]:
        """Return what a reader must know in addition to the share."""
        remarks = []
        if starved := sum(outcome.is_starved for outcome in self.same):
            remarks.append(f"the host was overloaded during {starved} of these failures")
        if self.other:
            first = self.other[0]
            how = first.reason.partition("\n")[0] if isinstance(first, Died) else first.error
            remarks.append(f"{len(self.other)} failed in another way: {how}")
        if self.discarded:
            remarks.append(f"{self.discarded} failed only while the host was overloaded")
        return remarks


def measure(
    pool: RealPool, run: Run, is_same: Callable[[Outcome], bool], count: int = REPLAYS
) -> Rate:
    """Repeat a run ``count`` times; ``is_same`` recognizes the failure in question."""
    return _rate_of(pool, run, is_same, _repeat(pool, run, count))


def measure_rare(pool: RealPool, run: Run, is_same: Callable[[Outcome], bool]) -> Rate:
    """Like ``measure``, but with twice the repetitions if the first half lack the failure."""
    outcomes = _repeat(pool, run, REPLAYS)
    if not any(isinstance(each, Outcome) and each.failure and is_same(each) for each in outcomes):
        outcomes += _repeat(pool, run, REPLAYS)
    return _rate_of(pool, run, is_same, outcomes)


def _repeat(pool: RealPool, run: Run, count: int) -> list[Outcome | Died]:
    return [outcome for _, outcome in pool.unconfirmed_results([run] * count)]


def _rate_of(
    pool: RealPool, run: Run, is_same: Callable[[Outcome], bool], outcomes: list[Outcome | Died]
) -> Rate:
    """Classify the outcomes of repetitions.

    A failure that occurred only in runs starved of CPU time counts if it recurs at lower load.
    """
    died = [each for each in outcomes if isinstance(each, Died)]
    ended = [each for each in outcomes if isinstance(each, Outcome)]
    failed = sorted((each for each in ended if each.failure), key=lambda each: each.is_starved)
    same = [each for each in failed if is_same(each)]
    other = [each for each in failed if not is_same(each)]
    discarded = 0
    for group in (same, other):
        if group and group[0].is_starved:
            again = pool.confirmed(run, group[0])
            if isinstance(again, Outcome) and again.failure == group[0].failure:
                group[0] = again
            else:
                discarded += len(group)
                group.clear()
    passed = tuple(each for each in ended if not each.failure)
    return Rate(tuple(same), (*other, *died), passed, discarded)
