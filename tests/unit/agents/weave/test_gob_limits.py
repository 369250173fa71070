"""The boundaries of gob's numbers and limits, and type definitions that are built by hand."""

from __future__ import annotations

from typing import NamedTuple

import pytest

from podwire.agents.weave.core.gob import (
    INT,
    UINT,
    Decoder,
    GobError,
    Map,
    Slice,
    Struct,
    encode,
    unsigned,
)
from podwire.agents.weave.core.gob import cursor as cursor_module
from podwire.agents.weave.core.gob.cursor import Cursor, push_int, push_uint
from podwire.agents.weave.core.gob.definitions import (
    ArrayDefinition,
    Common,
    Definition,
    EncodedDefinition,
    FieldDefinition,
    StructDefinition,
)
from podwire.agents.weave.core.gob.stream import MAX_DEFINITIONS, Definitions


class One(NamedTuple):
    value: int


ONE = Struct(One, {"Value": INT})


def struct(*types: int, name: str = "") -> Definition:
    fields = tuple(FieldDefinition("Other", number) for number in types)
    return Definition(struct=StructDefinition(Common(name, 0), fields))


@pytest.mark.parametrize(
    ("number", "octets"),
    [(0, "00"), (127, "7f"), (128, "ff80"), (256, "fe0100"), (2**64 - 1, "f8" + "ff" * 8)],
)
def test_a_number_from_128_on_follows_its_negated_length(number, octets) -> None:
    out = bytearray()
    push_uint(out, number)
    assert (out.hex(), Cursor(bytes(out)).pull_uint()) == (octets, number)


def test_the_lowest_bit_of_a_signed_number_is_its_sign() -> None:
    out = bytearray()
    for number in (0, -1, 1, -2):
        push_int(out, number)
    assert out == b"\0\1\2\3"


@pytest.mark.parametrize(
    ("octets", "reason"),
    [
        ("", "unexpected end of data"),
        ("80", "a number has 128 bytes"),
        ("f7", "a number has 9 bytes"),
        ("fe01", "2 bytes declared, 1 available"),
        ("0201", "2 elements in 1 bytes"),
    ],
)
def test_a_count_must_be_complete_and_fit_into_its_message(octets, reason) -> None:
    data = bytes.fromhex(octets)
    with pytest.raises(GobError, match=reason):
        Cursor(data + bytes(200), end=len(data)).pull_count()


def test_the_elements_of_all_values_in_a_stream_share_a_limit(monkeypatch) -> None:
    monkeypatch.setattr(cursor_module, "MAX_ELEMENTS", 3)
    numbers = Slice(UINT)
    decoder = Decoder(encode((numbers, (1, 2)), (numbers, (3,)), (numbers, (4,))))
    assert [decoder.read(numbers), decoder.read(numbers), decoder.at_end] == [(1, 2), (3,), False]
    with pytest.raises(GobError, match="more than 3 elements"):
        decoder.read(numbers)


def test_a_stream_defines_at_most_64_types_with_new_numbers_from_64_on() -> None:
    types = Definitions()
    for number in range(64, 64 + MAX_DEFINITIONS):
        types.add(number, struct())
    for number, reason in ((63, "defined twice"), (64, "defined twice"), (999, "more than 64")):
        with pytest.raises(GobError, match=reason):
            types.add(number, struct())


@pytest.mark.parametrize(
    ("number", "octets"),
    [
        *((number, "ff80") for number in (1, 2, 3, 4)),
        *((number, "020707") for number in (5, 6)),
        (7, "01ff80"),
        (65, "02ff8001"),
        (66, "02ff80"),
        (67, "0107010107" + "00"),
    ],
)
def test_a_value_of_any_type_can_be_skipped(number, octets) -> None:
    types = Definitions()
    types.add(65, Definition(array=ArrayDefinition(Common("", 65), element=3, length=2)))
    types.add(66, Definition(binary=EncodedDefinition(Common("", 66))))
    types.add(67, struct(2, 6))
    cursor = Cursor(bytes.fromhex(octets) + bytes(9))
    types.check(number)
    types.skipper(number)(cursor)
    assert cursor.position == len(octets) // 2


def test_a_field_beyond_the_sender_s_definition_is_rejected_also_while_skipping() -> None:
    types = Definitions()
    types.add(65, struct())
    assert types.reader(ONE, 65)(Cursor(b"\0")) == One(0)
    for read in (types.reader(ONE, 65), types.skipper(65)):
        with pytest.raises(GobError, match="field 0 is out of range for a struct with 0 fields"):
            read(Cursor(b"\1\0\0"))


@pytest.mark.parametrize(
    ("kind", "number", "reason"),
    [
        (INT, 65, "a type without a name instead of int"),
        (Slice(INT), 66, "n{80} instead of a slice"),
        (Map(INT, INT), 2, "int instead of a map"),
        (ONE, 4, "float instead of a struct"),
        (ONE, 66, "n{80} has no fields in common with One"),
        (ONE, 67, "the undefined type 99"),
    ],
)
def test_a_mismatch_names_both_types(kind, number, reason) -> None:
    types = Definitions()
    types.add(65, struct())
    types.add(66, struct(2, name="n" * 100))
    types.add(67, struct(99))
    with pytest.raises(GobError, match=f"^gob: {reason}$"):
        types.reader(kind, number)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\4\4\0\2", "a message declares 4 bytes, 3 available"),
        (b"\3\4\1\2", "a non-struct value must begin with 0"),
        (b"\4\4\0\2\2", "1 trailing bytes after a value"),
        (b"\4\xff\x81\0\0" + b"\3\4\0\2", "1 trailing bytes after a definition"),
    ],
)
def test_a_message_must_have_exactly_its_declared_content(data, reason) -> None:
    with pytest.raises(GobError, match=f"^gob: {reason}$"):
        Decoder(data).read(INT)


def test_an_unsigned_type_takes_exactly_the_numbers_of_its_bits() -> None:
    assert Decoder(encode((UINT, 255))).read(unsigned(8)) == 255
    with pytest.raises(GobError, match="256 has more than 8 bits"):
        Decoder(encode((UINT, 256))).read(unsigned(8))
