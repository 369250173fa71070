"""Finds the turns of a loop in a sequence, such as the machines or the stages of a path."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence


class Repetition(NamedTuple):
    """The items from ``start`` to before ``end`` repeat with a ``period``, perhaps in part."""

    start: int
    period: int
    end: int

    @property
    def second_turn(self) -> int:
        return self.start + self.period

    @property
    def turns(self) -> int:
        return (self.end - self.start) // self.period


def longest_repetition(items: Sequence[Hashable]) -> Repetition | None:
    """Return the run of at least two turns with the most repeated items, or None."""
    best, most_repeated = None, 0
    for period in range(1, len(items) // 2 + 1):
        repeated = 0
        for index in range(period, len(items)):
            repeated = repeated + 1 if items[index] == items[index - period] else 0
            if repeated >= period and repeated > most_repeated:
                end = index + 1
                best, most_repeated = Repetition(end - repeated - period, period, end), repeated
    return best


def machines_text(machines: Sequence[str]) -> str:
    """Join the machines of a path with arrows; a loop is written once, with its count."""
    loop = longest_repetition(machines)
    if loop is None:
        return " → ".join(machines)
    turn = f"({' → '.join(machines[loop.start : loop.second_turn])}) {loop.turns} times"
    rest = machines[loop.start + loop.turns * loop.period :]
    return " → ".join((*machines[: loop.start], turn, *rest))
