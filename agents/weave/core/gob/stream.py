"""gob streams: sequences of messages, each of which defines a type or carries a value."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.weave.core.gob.cursor import (
    Cursor,
    GobError,
    pull_octets,
    push_int,
    push_octets,
)
from podwire.agents.weave.core.gob.definitions import (
    ArrayDefinition,
    Common,
    Definition,
    EncodedDefinition,
    FieldDefinition,
    MapDefinition,
    SliceDefinition,
    StructDefinition,
)
from podwire.agents.weave.core.gob.types import (
    BOOL,
    INT,
    OCTETS,
    STRING,
    UINT,
    Pointer,
    Slice,
    Struct,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.weave.core.gob.types import GobType

# Definitions in one stream: the ring, upstream's largest, has 10.
MAX_DEFINITIONS: Final = 64
# Octets of one definition: upstream's have 70 at most.
MAX_DEFINITION: Final = 4096
# The definitions at the start of a stream are cached: this many, each up to this size in octets.
MAX_KNOWN: Final = 64
MAX_KNOWN_SIZE: Final = 4096
# Go numbers the types of a program from here on, and those of definitions from 16.
_FIRST_NUMBER: Final = 65
_FIRST_BUILT_IN: Final = 16


_COMMON: Final = Struct(Common, {"Name": STRING, "Id": INT}, "CommonType")
_FIELD: Final = Struct(FieldDefinition, {"Name": STRING, "Id": INT}, "fieldType")
_ENCODED: Final = Struct(EncodedDefinition, {"CommonType": _COMMON}, "gobEncoderType")
_DEFINITION: Final = Struct(
    Definition,
    {
        "ArrayT": Pointer(
            Struct(ArrayDefinition, {"CommonType": _COMMON, "Elem": INT, "Len": INT}, "arrayType")
        ),
        "SliceT": Pointer(
            Struct(SliceDefinition, {"CommonType": _COMMON, "Elem": INT}, "sliceType")
        ),
        "StructT": Pointer(
            Struct(StructDefinition, {"CommonType": _COMMON, "Field": Slice(_FIELD)}, "structType")
        ),
        "MapT": Pointer(
            Struct(MapDefinition, {"CommonType": _COMMON, "Key": INT, "Elem": INT}, "mapType")
        ),
        "GobEncoderT": Pointer(_ENCODED),
        "BinaryMarshalerT": Pointer(_ENCODED),
        "TextMarshalerT": Pointer(_ENCODED),
    },
    "wireType",
)


class _Numbers:
    """Numbers types as Go does: a struct before its fields, others after their parts."""

    def __init__(self, first: int) -> None:
        self._next = first
        self.given: dict[GobType[Any], int] = {}

    def of(self, kind: GobType[Any]) -> int:
        kind = kind.base
        if kind.number:
            return kind.number
        if kind not in self.given:
            if isinstance(kind, Struct):
                self._give(kind)
            for part in kind.parts:
                self.of(part)
            if kind not in self.given:
                self._give(kind)
        return self.given[kind]

    def _give(self, kind: GobType[Any]) -> None:
        self.given[kind] = self._next
        self._next += 1

    def definition(self, kind: GobType[Any]) -> Definition:
        return kind.definition(self.of(kind), [self.of(part) for part in kind.parts])


@functools.lru_cache(maxsize=MAX_KNOWN)
def _headers(kinds: tuple[GobType[Any], ...]) -> tuple[tuple[bytes, int], ...]:
    """The definitions before each value of a stream, and the number of its type."""
    numbers = _Numbers(_FIRST_NUMBER)
    defined: set[GobType[Any]] = set()

    def define(kind: GobType[Any], out: bytearray) -> None:
        kind = kind.base
        if kind.number or kind in defined:
            return
        defined.add(kind)
        message = bytearray()
        push_int(message, -numbers.of(kind))
        _DEFINITION.push(message, numbers.definition(kind))
        push_octets(out, message)
        for part in kind.parts:
            define(part, out)

    headers = []
    for kind in kinds:
        definitions = bytearray()
        define(kind, definitions)
        headers.append((bytes(definitions), numbers.of(kind)))
    return tuple(headers)


def encode(*values: tuple[GobType[Any], Any]) -> bytes:
    """Return a stream of these values, each with its type."""
    stream = bytearray()
    headers = _headers(tuple([kind for kind, _ in values]))
    for (kind, value), (definitions, number) in zip(values, headers, strict=True):
        stream += definitions
        message = bytearray()
        push_int(message, number)
        if not isinstance(kind.base, Struct):
            message.append(0)
        kind.push(message, value)
        push_octets(stream, message)
    return bytes(stream)


class Definitions:
    """The types of a stream, by number."""

    def __init__(self) -> None:
        self._types = _BUILT_IN.copy()
        self._checked: set[int] = set()
        self._readers: dict[tuple[GobType[Any], int], Callable[[Cursor], Any]] = {}
        self._skippers: dict[int, Callable[[Cursor], Any]] = {
            # A float is written as a number, a complex number as two.
            **dict.fromkeys((1, 2, 3, 4), Cursor.pull_uint),
            **dict.fromkeys((5, 6), pull_octets),
            7: lambda cursor: (cursor.pull_uint(), cursor.pull_uint()),
        }

    def add(self, number: int, definition: Definition) -> None:
        """Define a type; raises GobError."""
        if number < _FIRST_NUMBER - 1 or number in self._types:
            raise GobError(f"gob: type {number} is defined twice")
        if len(self._types) - len(_BUILT_IN) == MAX_DEFINITIONS:
            raise GobError(f"gob: more than {MAX_DEFINITIONS} definitions")
        self._types[number] = definition

    def copy(self) -> Definitions:
        """The same types, to add others."""
        copy = Definitions()
        copy._types = self._types.copy()
        return copy

    def reader[T](self, kind: GobType[T], number: int) -> Callable[[Cursor], T]:
        """How to read a value of the type ``number`` as ``kind``; raises GobError."""
        read: Callable[[Cursor], T] | None = self._readers.get((kind, number))
        if read is None:
            self.check(number)
            read = self._readers[kind, number] = kind.reader(self, number)
        return read

    def get(self, number: int) -> Definition:
        """The definition of a type; an empty one for basic types."""
        return self._types.get(number, _NO_DEFINITION)

    def describe(self, number: int) -> str:
        """The name of a type, for messages."""
        for definition in self.get(number):
            if definition is not None:
                return definition.common.name[:80] or "a type without a name"
        return _BASIC_NAMES.get(number, f"the undefined type {number}")

    def check(self, number: int, within: tuple[int, ...] = ()) -> None:
        """Raise GobError if a type, or one it is made of, is undefined or contains itself."""
        if number in self._checked or number in _BASIC_NAMES:
            return
        if number in within:
            raise GobError(f"gob: {self.describe(number)} is defined in terms of itself")
        if number not in self._types:
            raise GobError(f"gob: {self.describe(number)}")
        for part in self._types[number].references():
            self.check(part, (*within, number))
        self._checked.add(number)

    def skipper(self, number: int) -> Callable[[Cursor], Any]:
        """How to skip a value of a checked type."""
        if number not in self._skippers:
            self._skippers[number] = self._skipper_of(self.get(number))
        return self._skippers[number]

    def _skipper_of(self, definition: Definition) -> Callable[[Cursor], Any]:
        parts = [self.skipper(part) for part in definition.references()]
        if definition.struct is not None:

            def skip_struct(cursor: Cursor) -> None:
                at = -1
                while distance := cursor.pull_uint():
                    at += distance
                    if at >= len(parts):
                        raise GobError(
                            f"gob: field {at} is out of range for a struct with {len(parts)} fields"
                        )
                    parts[at](cursor)

            return skip_struct
        if not parts:
            return pull_octets

        def skip_elements(cursor: Cursor) -> None:
            for _ in range(cursor.pull_count()):
                for part in parts:
                    part(cursor)

        return skip_elements


class Decoder:
    """Reads the values of a stream one after the other."""

    def __init__(self, data: bytes) -> None:
        self._cursor = Cursor(data)
        self._types = _NO_TYPES

    @property
    def at_end(self) -> bool:
        """True if the stream has no more values."""
        return self._cursor.position == len(self._cursor.data)

    def read[T](self, kind: GobType[T]) -> T:
        """The next value; raises GobError if there is none, or none of this type."""
        cursor = self._cursor
        start = cursor.position
        before, number = start, self._next_message()
        while number < 0:
            cursor.position, cursor.end = cursor.end, len(cursor.data)
            before, number = cursor.position, self._next_message()
        if before > start:
            self._define(cursor.data[start:before])
        read = self._types.reader(kind, number)
        if self._types.get(number).struct is None and cursor.pull_uint() != 0:
            raise GobError("gob: a non-struct value must begin with 0")
        value = read(cursor)
        if cursor.position != cursor.end:
            raise GobError(f"gob: {cursor.end - cursor.position} trailing bytes after a value")
        cursor.end = len(cursor.data)
        return value

    def _next_message(self) -> int:
        """Begin a message; returns the number of its type, negative for a definition."""
        cursor = self._cursor
        size = cursor.pull_uint()
        left = len(cursor.data) - cursor.position
        if size > left:
            raise GobError(f"gob: a message declares {size} bytes, {left} available")
        cursor.end = cursor.position + size
        number = cursor.pull_int()
        if number < 0 and size > MAX_DEFINITION:
            raise GobError(
                f"gob: a definition has {size} bytes, at most {MAX_DEFINITION} are allowed"
            )
        return number

    def _define(self, definitions: bytes) -> None:
        if self._types is _NO_TYPES and len(definitions) <= MAX_KNOWN_SIZE:
            self._types = _known_types(definitions)
        else:
            self._types = _with_definitions(self._types, definitions)


def _with_definitions(types: Definitions, definitions: bytes) -> Definitions:
    types, cursor = types.copy(), Cursor(definitions)
    while cursor.position < len(definitions):
        size = cursor.pull_uint()
        cursor.end = cursor.position + size
        types.add(-cursor.pull_int(), _read_definition(cursor))
        if cursor.position != cursor.end:
            raise GobError(f"gob: {cursor.end - cursor.position} trailing bytes after a definition")
        cursor.end = len(definitions)
    return types


@functools.lru_cache(maxsize=MAX_KNOWN)
def _known_types(definitions: bytes) -> Definitions:
    """The types at the beginning of a stream, which are the same in many."""
    return _with_definitions(_NO_TYPES, definitions)


_NO_DEFINITION: Final = Definition()
_BASIC_NAMES: Final = {
    **{kind.number: kind.name for kind in (BOOL, INT, UINT, OCTETS, STRING)},
    4: "float",
    7: "complex",
}
_BUILT_IN: Final[dict[int, Definition]] = {}
_numbers = _Numbers(_FIRST_BUILT_IN)
_numbers.of(_DEFINITION)
_BUILT_IN.update({number: _numbers.definition(kind) for kind, number in _numbers.given.items()})
_NO_TYPES: Final = Definitions()
_read_definition: Final = _DEFINITION.reader(_NO_TYPES, _FIRST_BUILT_IN)
