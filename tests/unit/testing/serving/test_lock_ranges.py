"""The table of record locks agrees with a model that stores each byte's locks."""

from __future__ import annotations

import itertools

from hypothesis import given
from hypothesis import strategies as st

from podwire.testing.serving.files.ranges import Lock, RecordLocks

# The owner, the start, the length, and whether the lock is exclusive; None unlocks.
CALLS = st.tuples(
    st.integers(0, 1), st.integers(0, 5), st.integers(1, 4), st.sampled_from((True, False, None))
)


@given(st.lists(CALLS, min_size=20, max_size=40))
def test_the_table_has_the_longest_ranges_of_the_locked_bytes(
    calls: list[tuple[int, int, int, bool | None]],
) -> None:
    table = RecordLocks()
    model: list[list[bool | None]] = [[None] * 9, [None] * 9]
    for owner, start, length, is_exclusive in calls:
        end = start + length
        if is_exclusive is None:
            table.remove(owner, start, end)
        else:
            wanted, others = Lock(owner, start, end, is_exclusive), model[1 - owner][start:end]
            is_busy = True in others or (is_exclusive and False in others)
            assert (table.conflict(wanted) is not None) == is_busy
            if is_busy:
                continue
            table.add(wanted)
        model[owner][start:end] = [is_exclusive] * length
        assert set(table.locks) == {*ranges_of(0, model[0]), *ranges_of(1, model[1])}


def ranges_of(owner: int, states: list[bool | None]) -> list[Lock]:
    ranges, start = [], 0
    for is_exclusive, group in itertools.groupby(states):
        end = start + len(list(group))
        if is_exclusive is not None:
            ranges.append(Lock(owner, start, end, is_exclusive))
        start = end
    return ranges
