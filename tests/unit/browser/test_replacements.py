"""The replacements that also load on CPython, compared with their libraries."""

from __future__ import annotations

import collections
import json
import sys
from typing import Any

import orjson
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.browser.boot import boot
from podwire.emulator.browser.replacements import orjson as replacement
from tests.support.strategies import UNICODE

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**65), 2**65) | st.floats() | st.text(UNICODE),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text(UNICODE), inner, max_size=3)
    ),
    max_leaves=8,
)


def nested(depth: int) -> list[Any]:
    value: list[Any] = []
    for _ in range(depth - 1):
        value = [value]
    return value


def read(library: Any, data: bytes) -> str:
    try:
        return repr(library.loads(data))
    except library.JSONDecodeError:
        return "rejected"


def written(library: Any, value: Any) -> Any:
    try:
        data = library.dumps(value, option=library.OPT_PASSTHROUGH_SUBCLASS)
    except TypeError:
        return "rejected"
    # Small numbers have several notations.
    return repr(json.loads(data)) if b"e-" in data or b"0.0000" in data else data


@given(VALUES.map(lambda value: json.dumps(value).encode()), st.just(None) | st.integers(0, 40))
@example(b'["\\ud800"]', None)
@example(b'"\\ud83d\\ude00"', None)
@example(b'"\xff"', None)
@example(b"[1e999]", None)
@example(b"[NaN]", None)
@example(b"18446744073709551616", None)
@example(b"\xef\xbb\xbf1", None)
@example(b"[" * 1025 + b"]" * 1025, None)
@example(b'"' + b"[" * 1025 + b'"', None)
def test_json_is_read_as_by_orjson(data: bytes, end: int | None) -> None:
    assert read(replacement, data[:end]) == read(orjson, data[:end])


@given(VALUES)
@example({1: 2})
@example([float("nan")])
@example(["\ud800"])
@example([collections.OrderedDict(a=1)])
@example(nested(replacement.MAX_WRITE_DEPTH))
@example(nested(replacement.MAX_WRITE_DEPTH + 2))
def test_json_is_written_as_by_orjson(value: Any) -> None:
    assert written(replacement, value) == written(orjson, value)


def test_a_host_keeps_its_libraries() -> None:
    finders = list(sys.meta_path)
    with pytest.raises(PodwireError, match="only for the browser"):
        boot()
    assert (sys.modules["orjson"], sys.meta_path) == (orjson, finders)
