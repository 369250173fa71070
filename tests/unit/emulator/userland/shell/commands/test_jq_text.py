"""The text that jq passes to libjq, and its layout of the results."""

from __future__ import annotations

import json

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.userland.shell.commands.jq import output
from podwire.emulator.userland.shell.commands.jq.documents import Splitter

VALUES = st.recursive(
    st.none() | st.integers() | st.text('"\\[]{},: \né'),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text('"{:'), inner, max_size=3),
    max_leaves=6,
)


@given(st.lists(VALUES, max_size=4), st.integers(1, 9))
def test_a_stream_splits_into_its_texts_wherever_reads_end(values: list[object], step: int) -> None:
    text, splitter = " ".join(map(json.dumps, values)), Splitter(by_lines=False)
    found = [
        each for at in range(0, len(text), step) for each in splitter.feed(text[at : at + step])
    ]
    found += splitter.feed("", is_last=True)
    assert [json.loads(each.text) for each in found] == values


@given(VALUES)
def test_indentation_is_the_usual_one(value: object) -> None:
    compact = json.dumps(value, separators=(",", ":"))
    assert output.indented(compact, "  ") == json.dumps(value, indent=2)
