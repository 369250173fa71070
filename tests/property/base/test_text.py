"""The shared helpers for phrases and tables."""

from __future__ import annotations

import re

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.text.phrases import abridged, counted, listed
from podwire.emulator.base.text.tables import aligned, padded

WORDS = st.text("xyz", min_size=1, max_size=6)
ROWS = st.lists(st.lists(WORDS, max_size=4), max_size=5)


def test_only_a_count_of_one_is_singular() -> None:
    assert [counted(count, "pod") for count in range(3)] == ["0 pods", "1 pod", "2 pods"]


@given(st.lists(WORDS, max_size=8))
def test_a_list_has_each_word_once_and_a_conjunction_before_the_last(words: list[str]) -> None:
    distinct = list(dict.fromkeys(words))
    assert listed(words).replace(" and ", ", ") == ", ".join(distinct)
    assert listed(words).endswith(f" and {''.join(distinct[-1:])}") == (len(distinct) > 1)


@given(st.lists(WORDS, max_size=8, unique=True), st.integers(1, 8))
def test_a_shortened_list_accounts_for_every_word(words: list[str], limit: int) -> None:
    for text, least_omitted in ((abridged(words, limit), 1), (listed(words, limit), 2)):
        omitted = len(words) - limit if len(words) - limit >= least_omitted else 0
        assert re.findall("[xyz]+", text) == words[: len(words) - omitted]
        assert re.findall(r" and (\d+) more$", text) == ([str(omitted)] if omitted else [])


@given(ROWS, st.integers(0, 8), st.sets(st.integers(0, 3)))
def test_padded_cells_are_as_wide_as_their_column(
    rows: list[list[str]], min_width: int, right: set[int]
) -> None:
    for row, cells in zip(rows, padded(rows, min_width=min_width, right=right), strict=True):
        for column, (text, cell) in enumerate(zip(row, cells, strict=True)):
            widest = max(len(other[column]) for other in rows if column < len(other))
            assert len(cell) == max(min_width, widest)
            assert (cell.lstrip() if column in right else cell.rstrip()) == text


def test_aligned_lines_have_gaps_and_no_trailing_spaces() -> None:
    rows = [("NAME", "AGE", "NOTE"), ("node-0", "5", "")]
    assert aligned(rows, gap=2, right={1}) == ["NAME    AGE  NOTE", "node-0    5"]
