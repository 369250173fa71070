"""Sorted, disjoint ranges of sequence space: what was SACKed, what arrived out of order."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from operator import itemgetter

_END = itemgetter(1)


class RangeSet:
    """Half-open ranges [start, end) of unwrapped sequence numbers, merged where they touch."""

    __slots__ = ("ranges", "total")

    def __init__(self) -> None:
        self.ranges: list[tuple[int, int]] = []
        self.total = 0

    def add(self, start: int, end: int) -> list[tuple[int, int]]:
        """Take [start, end) in; return the parts of it that were not there before."""
        ranges = self.ranges
        first = last = bisect_left(ranges, start, key=_END)
        fresh: list[tuple[int, int]] = []
        position, left, right = start, start, end
        while last < len(ranges) and ranges[last][0] <= end:
            have_start, have_end = ranges[last]
            if position < have_start:
                fresh.append((position, have_start))
            position = max(position, have_end)
            left = min(left, have_start)
            right = max(right, have_end)
            last += 1
        if position < end:
            fresh.append((position, end))
        ranges[first:last] = [(left, right)]
        self.total += sum(stop - begin for begin, stop in fresh)
        return fresh

    def trim_below(self, edge: int) -> None:
        """Forget everything below ``edge``."""
        ranges = self.ranges
        while ranges and ranges[0][0] < edge:
            start, end = ranges[0]
            if end <= edge:
                del ranges[0]
                self.total -= end - start
            else:
                ranges[0] = (edge, end)
                self.total -= edge - start

    def clear(self) -> None:
        self.ranges.clear()
        self.total = 0

    def remove(self, start: int, end: int) -> None:
        """Take [start, end) out."""
        ranges = self.ranges
        first = last = bisect_right(ranges, start, key=_END)
        kept: list[tuple[int, int]] = []
        while start < end and last < len(ranges) and ranges[last][0] < end:
            left, right = ranges[last]
            self.total -= min(right, end) - max(left, start)
            if left < start:
                kept.append((left, start))
            if end < right:
                kept.append((end, right))
            last += 1
        ranges[first:last] = kept

    def gaps(self, start: int, end: int) -> list[tuple[int, int]]:
        """Return the parts of [start, end) that are not in the set."""
        ranges = self.ranges
        index = bisect_right(ranges, start, key=_END)
        found: list[tuple[int, int]] = []
        while index < len(ranges) and ranges[index][0] < end:
            left, right = ranges[index]
            if start < left:
                found.append((start, left))
            start = right
            index += 1
        if start < end:
            found.append((start, end))
        return found
