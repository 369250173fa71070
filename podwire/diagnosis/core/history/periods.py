"""Periods of the past, and the rule that decides whether something flaps."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

# Somebody who follows a tutorial breaks and repairs a thing twice.
MIN_FAILURES: Final = 3
# Older failures are not considered.
MAX_AGE_S: Final = 1800.0
# Between two failures, the thing must have worked this long; a crash loop is one failure.
MIN_WORKING_S: Final = 0.5
# A thing has recovered if it has worked for so much longer than it did between its last failures.
RECOVERY_FACTOR: Final = 1.5
RECOVERY_MARGIN_S: Final = 2.0
PAUSES_COMPARED: Final = 4
# A pause that is so much longer than the others separates unrelated failures.
MAX_PAUSE_FACTOR: Final = 3.0


class Period(NamedTuple):
    """The ages of the start and of the end of something, so ``began_s`` is the larger one."""

    began_s: float
    ended_s: float

    def overlaps(self, other: Period, margin_s: float) -> bool:
        """Return whether two periods overlap, or are at most ``margin_s`` apart."""
        return min(self.began_s, other.began_s) + margin_s >= max(self.ended_s, other.ended_s)


def merged(periods: Iterable[Period]) -> list[Period]:
    """Return the recent periods, oldest first; those with too short a pause become one."""
    result: list[Period] = []
    for period in sorted(periods, reverse=True):
        if period.ended_s > MAX_AGE_S:
            continue
        if result and result[-1].ended_s - period.began_s < MIN_WORKING_S:
            result[-1] = Period(result[-1].began_s, min(result[-1].ended_s, period.ended_s))
        else:
            result.append(period)
    return result


def pauses_of(failures: Sequence[Period]) -> list[float]:
    """Return the lengths of the latest pauses between failures, which are oldest first."""
    pauses = [earlier.ended_s - later.began_s for earlier, later in pairwise(failures)]
    return pauses[-PAUSES_COMPARED:]


def is_flapping(failures: Sequence[Period], at_least: int = MIN_FAILURES) -> bool:
    """Return whether ``merged`` failures have repeated, and another one is to be expected."""
    if len(failures) < at_least:
        return False
    pauses_s = sorted(pauses_of(failures))
    median_s = pauses_s[(len(pauses_s) - 1) // 2]
    usual_s = min(pauses_s[-1], MAX_PAUSE_FACTOR * median_s)
    return failures[-1].ended_s <= RECOVERY_FACTOR * usual_s + RECOVERY_MARGIN_S


def time_span(seconds: float) -> str:
    """Return "0.4 s", "52 s" or "3 min"."""
    if seconds < 1:
        return f"{seconds:.1f} s"
    return f"{seconds:.0f} s" if seconds < 120 else f"{seconds / 60:.0f} min"


def how_often(failures: Sequence[Period]) -> str:
    """Return a phrase such as "4 times in the last 52 s"."""
    return f"{len(failures)} times in the last {time_span(failures[0].began_s)}"
