"""The standard library's backend agrees with orjson."""

from __future__ import annotations

import collections
import json
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.emulator.base import fast_json
from podwire.emulator.base.fast_json import standard
from tests.support.strategies import UNICODE

WITH_ORJSON = pytest.mark.skipif(fast_json.loads is standard.loads, reason="orjson is missing")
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


@WITH_ORJSON
@given(VALUES.map(lambda value: json.dumps(value).encode()), st.just(None) | st.integers(0, 40))
@example(b'["\\ud800"]', None)
@example(b'"\\ud83d\\ude00"', None)
@example(b'"\xff"', None)
@example(b"[1e999]", None)
@example(b"[NaN]", None)
@example(b"18446744073709551616", None)
@example(b"\xef\xbb\xbf1", None)
@example(b'{"a":-9223372036854775809}', None)
@example(b"[" * 1_000_000, None)
@example(b'"' + b"[" * 1025 + b'"', None)
def test_json_is_read_as_by_orjson(data: bytes, end: int | None) -> None:
    assert read(standard, data[:end]) == read(fast_json, data[:end])


def test_the_standard_decoder_has_orjsons_limit_of_depth() -> None:
    with pytest.raises(standard.JSONDecodeError, match="nested too deeply"):
        standard.loads(b"[" * 1025 + b"]" * 1025)


@WITH_ORJSON
@given(VALUES)
@example({1: 2})
@example([float("nan")])
@example(["\ud800"])
@example([collections.OrderedDict(a=1)])
@example(nested(standard.MAX_WRITE_DEPTH))
@example(nested(standard.MAX_WRITE_DEPTH + 2))
def test_json_is_written_as_by_orjson(value: Any) -> None:
    assert written(standard, value) == written(fast_json, value)


@pytest.mark.parametrize("library", [standard, fast_json], ids=["standard", "chosen"])
def test_a_line_is_compact_utf_8(library: Any) -> None:
    line = library.dumps({"ü": [1, None]}, option=library.OPT_APPEND_NEWLINE)
    assert line == '{"ü":[1,null]}\n'.encode()
    assert library.loads(line) == library.loads(line.decode()) == {"ü": [1, None]}
