"""gob values round-trip; any other bytes raise only the decoder's error."""

from __future__ import annotations

import contextlib
import random
from typing import NamedTuple

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.weave.core.gob import (
    BOOL,
    INT,
    OCTETS,
    STRING,
    UINT,
    Decoder,
    GobError,
    Map,
    Pointer,
    Slice,
    Struct,
    encode,
)
from tests.support.strategies import UNICODE


class Inner(NamedTuple):
    flag: bool
    octets: bytes


class Outer(NamedTuple):
    number: int
    inner: Inner
    pointer: Inner | None
    rows: tuple[tuple[int, ...], ...]
    names: dict[str, Inner] | None


INNER = Struct(Inner, {"Flag": BOOL, "Octets": OCTETS})
OUTER = Struct(
    Outer,
    {
        "Number": INT,
        "Inner": INNER,
        "Pointer": Pointer(INNER),
        "Rows": Slice(Slice(UINT)),
        "Names": Map(STRING, INNER),
    },
)
INNERS = st.builds(Inner, st.booleans(), st.binary(max_size=200))
OUTERS = st.builds(
    Outer,
    st.integers(-(2**63), 2**63 - 1),
    INNERS,
    st.none() | INNERS,
    st.lists(st.lists(st.integers(0, 2**64 - 1)).map(tuple)).map(tuple),
    st.none() | st.dictionaries(st.text(UNICODE), INNERS),
)


@given(OUTERS, OUTERS)
def test_values_round_trip(first: Outer, second: Outer) -> None:
    decoder = Decoder(encode((OUTER, first), (OUTER, second)))
    assert [decoder.read(OUTER), decoder.read(OUTER)] == [first, second]
    assert decoder.at_end


@given(OUTERS, st.integers(0, 2**32))
def test_damaged_streams_raise_only_gob_errors(value: Outer, seed: int) -> None:
    rng = random.Random(seed)
    data = bytearray(encode((OUTER, value)))
    for _ in range(rng.randint(1, 4)):
        data[rng.randrange(len(data))] = rng.randrange(256)
    with contextlib.suppress(GobError):
        Decoder(bytes(data[: rng.randint(0, len(data))])).read(OUTER)
    with contextlib.suppress(GobError):
        Decoder(bytes(data)).read(OUTER)


@given(st.binary(max_size=300))
def test_any_bytes_raise_only_gob_errors(data: bytes) -> None:
    with contextlib.suppress(GobError):
        Decoder(data).read(OUTER)
