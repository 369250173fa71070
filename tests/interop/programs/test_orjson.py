"""The JSON backend on the standard library agrees with the real orjson."""

from __future__ import annotations

import collections
import json
import pickle
import subprocess
from typing import TYPE_CHECKING, Any, Final

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.emulator.base.fast_json import standard
from tests.support import json_outcomes
from tests.support.paths import PEERS
from tests.support.strategies import UNICODE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

type Peer = Callable[[str, Any], Any]

PYTHON: Final = PEERS / "orjson/bin/python"
pytestmark = pytest.mark.skipif(not PYTHON.exists(), reason="needs orjson: run .ci/install-peers")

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


@pytest.fixture(scope="module")
def orjson() -> Iterator[Peer]:
    """Call a function of ``json_outcomes`` with orjson, in a process of the peers' Python."""
    command = [PYTHON, "-I", json_outcomes.__file__]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:

        def call(name: str, argument: Any) -> Any:
            process.stdin.write(pickle.dumps((name, argument)))
            process.stdin.flush()
            return pickle.load(process.stdout)

        yield call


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
def test_json_is_read_as_by_orjson(orjson: Peer, data: bytes, end: int | None) -> None:
    assert json_outcomes.read(standard, data[:end]) == orjson("read", data[:end])


@given(VALUES)
@example({1: 2})
@example([float("nan")])
@example(["\ud800"])
@example([collections.OrderedDict(a=1)])
@example(nested(standard.MAX_WRITE_DEPTH))
@example(nested(standard.MAX_WRITE_DEPTH + 2))
def test_json_is_written_as_by_orjson(orjson: Peer, value: Any) -> None:
    assert json_outcomes.written(standard, value) == orjson("written", value)
