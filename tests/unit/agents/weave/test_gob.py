"""gob as Go 1.19 writes it, and the streams that are rejected."""

from __future__ import annotations

from typing import NamedTuple

import pytest

from podwire.agents.weave.core.gob import (
    INT,
    OCTETS,
    STRING,
    UINT,
    Decoder,
    GobError,
    GobType,
    Map,
    Slice,
    Struct,
    encode,
    unsigned,
)


class Point(NamedTuple):
    x: int
    y: int


class Labelled(NamedTuple):
    label: str
    y: int


POINT = Struct(Point, {"X": INT, "Y": INT}, "Point")
POINT_OCTETS = bytes.fromhex(
    "1fff8103010105506f696e7401ff82000102010158010400010159010400000007ff82012c014200"
)
FEATURES = Map(STRING, STRING)


@pytest.mark.parametrize(
    ("kind", "value", "octets"),
    [
        (STRING, "topology", "0b0c0008746f706f6c6f6779"),
        (UINT, 0x99, "040600ff99"),
        (INT, -129, "050400fe0101"),
        (OCTETS, b"abc", "060a0003616263"),
        (POINT, Point(22, 33), POINT_OCTETS.hex()),
        (
            FEATURES,
            {"Name": "ce:31:e0:06:45:1a"},
            "0eff81040102ff8200010c010c00001bff820001044e616d6511"
            "63653a33313a65303a30363a34353a3161",
        ),
    ],
)
def test_octets_are_those_of_go(kind: GobType[object], value: object, octets: str) -> None:
    assert encode((kind, value)).hex() == octets
    decoder = Decoder(bytes.fromhex(octets))
    assert decoder.read(kind) == value
    assert decoder.at_end


def test_a_stream_defines_a_type_once() -> None:
    stream = encode((POINT, Point(22, 33)), (STRING, "a"), (POINT, Point(0, 1)))
    assert stream == POINT_OCTETS + bytes.fromhex("040c000161") + bytes.fromhex("05ff82020200")
    decoder = Decoder(stream)
    assert decoder.read(POINT) == Point(22, 33)
    assert decoder.read(STRING) == "a"
    assert decoder.read(POINT) == Point(0, 1)
    with pytest.raises(GobError, match="unexpected end of data"):
        decoder.read(POINT)


def test_fields_are_matched_by_name() -> None:
    labelled = Struct(Labelled, {"Label": STRING, "Y": INT})
    assert Decoder(POINT_OCTETS).read(labelled) == Labelled("", 33)


class Deep(NamedTuple):
    points: tuple[Point, ...]
    names: dict[str, bytes] | None
    y: int


def test_unknown_fields_of_every_kind_are_skipped() -> None:
    deep = Struct(Deep, {"Points": Slice(POINT), "Names": Map(STRING, OCTETS), "Y": INT})
    stream = encode((deep, Deep((Point(1, 2), Point(3, 0)), {"a": b"bc"}, 5)))
    assert Decoder(stream).read(POINT) == Point(0, 5)


@pytest.mark.parametrize(
    ("stream", "kind", "message"),
    [
        (POINT_OCTETS[:-3], POINT, "a message declares 7 bytes, 4 available"),
        (POINT_OCTETS, STRING, "Point instead of string"),
        (POINT_OCTETS, FEATURES, "Point instead of a map"),
        (
            POINT_OCTETS,
            Struct(Point, {"A": INT, "B": INT}),
            "Point has no fields in common with Point",
        ),
        (POINT_OCTETS, Struct(Point, {"X": UINT, "Y": INT}), "int instead of uint in Point.X"),
        (POINT_OCTETS[32:], POINT, "the undefined type 65"),
        (POINT_OCTETS[:32] + POINT_OCTETS, POINT, "type 65 is defined twice"),
        (encode((UINT, 1 << 32)), unsigned(32), "4294967296 has more than 32 bits"),
        (bytes.fromhex("030c00ff99"), STRING, "unexpected end of data|1 bytes declared"),
        (bytes.fromhex("030c0009"), STRING, "9 bytes declared, 0 available"),
        (bytes.fromhex("020c00"), STRING, "unexpected end of data"),
        (bytes.fromhex("050c00014142"), STRING, "1 trailing bytes after a value"),
        (bytes.fromhex("f7" + "ff" * 9), STRING, "a number has 9 bytes"),
        (bytes.fromhex("f8" + "ff" * 8), STRING, "a message declares 18446744073709551615 bytes"),
    ],
)
def test_invalid_streams_are_rejected(stream: bytes, kind: GobType[object], message: str) -> None:
    with pytest.raises(GobError, match=message):
        Decoder(stream).read(kind)


# Go's streams of "type Node struct{ Next *Node }" and of "type Row []Row".
CIRCLES = [
    "1cff81030101044e6f646501ff8200010101044e65787401ff8200000005ff82010000",
    "12ff8102010103526f7701ff820001ff82000005ff82000100",
]


@pytest.mark.parametrize("octets", CIRCLES)
def test_types_that_contain_themselves_are_rejected(octets: str) -> None:
    with pytest.raises(GobError, match="is defined in terms of itself"):
        Decoder(bytes.fromhex(octets)).read(Slice(POINT))


def test_gigantic_definitions_are_rejected() -> None:
    many = Struct(Point, {"X" * 5000: INT, "Y": INT})
    with pytest.raises(GobError, match=r"a definition has 50\d\d bytes, at most 4096"):
        Decoder(encode((many, Point(1, 2)))).read(POINT)
    kinds = [Struct(Point, {"X": INT, "Y": INT}) for _ in range(65)]
    decoder = Decoder(encode(*[(kind, Point(1, 2)) for kind in kinds]))
    assert [decoder.read(POINT) for _ in range(64)] == [Point(1, 2)] * 64
    with pytest.raises(GobError, match="more than 64 definitions"):
        decoder.read(POINT)


def test_a_count_beyond_the_data_is_rejected() -> None:
    numbers = Slice(INT)
    stream = encode((numbers, (1, 2, 3)))
    lying = stream[:-4] + b"\x7f" + stream[-3:]
    with pytest.raises(GobError, match="127 elements in 3 bytes"):
        Decoder(lying).read(numbers)
