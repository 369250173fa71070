"""Ties a fault to the line of code that ran last before it, so that it can follow that line.

A bug between two consecutive requests is open for about a millisecond.  A fault at the recorded
time misses it after almost any edit, such as another poll interval, but a fault at the recorded
*anchor* does not.  ``AnchorFinder`` records the anchors of a failed run, and ``Aimer`` starts the
faults of a later run at them.

Both take the faults of a block in turn, and count the hits of a line from the start of the previous
fault.  So an aimed run keeps the order of the faults, and lets no further ones overlap.

An anchor misses the bug if its line now has another text, function, file name or pod, if the line
is unrelated, like a heartbeat that happened to run last, or if an edit has added or removed more
than a few earlier hits.
"""

from __future__ import annotations

from collections import Counter, deque
from typing import TYPE_CHECKING

from podwire.testing.search.core.steps import Anchor, in_order

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.testing.search.core.steps import Line, Step


class AnchorFinder:
    """Finds the anchors of one block's faults, from the lines that run."""

    def __init__(self, steps: Iterable[Step]) -> None:
        self._pending = deque(in_order(steps))
        self._anchored: list[Step] = []
        # Since the previous fault: the hits of each line, and the latest line with its time.
        self._hits: Counter[tuple[str, ...]] = Counter()
        self._latest: tuple[Line, int] | None = None

    def reached(self, line: Line, now_us: int) -> None:
        """Count a hit.  A fault of the same microsecond has already begun."""
        while self._pending and self._pending[0].at_us <= now_us:
            self._anchor_next()
        self._hits[line.identity] += 1
        self._latest = line, now_us

    def result(self) -> list[Step]:
        """Return the faults; one has no anchor if no line has run since the previous one."""
        while self._pending:
            self._anchor_next()
        return self._anchored

    def _anchor_next(self) -> None:
        step, anchor = self._pending.popleft(), None
        if self._latest is not None:
            line, hit_us = self._latest
            anchor = Anchor(line, self._hits[line.identity], step.at_us - hit_us)
        self._anchored.append(step._replace(anchor=anchor))
        self._hits.clear()
        self._latest = None


class Aimer:
    """Gives one block's faults new times; one without an anchor follows the previous as before."""

    def __init__(self, steps: Iterable[Step]) -> None:
        self._recorded = in_order(steps)
        # The first so many faults, with their new times.
        self._aimed: list[Step] = []
        # Of the next fault's line.
        self._hits = 0

    def unanchored(self) -> list[Step]:
        """Return the next faults that wait for no line; call it when the block begins."""
        due = []
        while (step := self._next()) is not None and step.anchor is None:
            shift_us = 0
            if self._aimed:
                shift_us = self._aimed[-1].at_us - self._recorded[len(self._aimed) - 1].at_us
            due.append(self._place(step, step.at_us + shift_us))
        return due

    def reached(self, line: Line, now_us: int) -> list[Step]:
        """Count a hit, and return the faults to inject because of it."""
        step = self._next()
        if step is None or step.anchor is None or step.anchor.line.identity != line.identity:
            return []
        if self._aimed and now_us < self._aimed[-1].at_us:
            return []
        self._hits += 1
        if self._hits < step.anchor.hit:
            return []
        return [self._place(step, now_us + step.anchor.offset_us), *self.unanchored()]

    def _next(self) -> Step | None:
        index = len(self._aimed)
        return self._recorded[index] if index < len(self._recorded) else None

    def _place(self, step: Step, at_us: int) -> Step:
        """Fix the next fault's time, but not before the end of one that it used to follow."""
        for recorded, aimed in zip(self._recorded, self._aimed, strict=False):
            if recorded.ends_us <= step.at_us:
                at_us = max(at_us, aimed.ends_us)
        self._aimed.append(step._replace(at_us=at_us))
        self._hits = 0
        return self._aimed[-1]
