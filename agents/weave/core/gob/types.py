"""Local gob types: how their values are encoded, and decoded from the sender's types."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Protocol, cast

from podwire.agents.weave.core.gob.cursor import (
    Cursor,
    GobError,
    pull_octets,
    push_int,
    push_octets,
    push_uint,
)
from podwire.agents.weave.core.gob.definitions import (
    Common,
    Definition,
    FieldDefinition,
    MapDefinition,
    SliceDefinition,
    StructDefinition,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    class SenderTypes(Protocol):
        """The types that a stream has defined, by number; see ``stream.Definitions``."""

        def get(self, number: int) -> Definition: ...
        def describe(self, number: int) -> str: ...
        def reader[T](self, kind: GobType[T], number: int) -> Callable[[Cursor], T]: ...
        def skipper(self, number: int) -> Callable[[Cursor], Any]: ...


class GobType[T]:
    """A type of this program, whose values are ``T``."""

    name: str = ""
    # Its number in every stream; 0 for a type that streams define.
    number: int = 0
    # What an absent field has.
    zero: T
    # The types that its definition refers to.
    parts: tuple[GobType[Any], ...] = ()

    @property
    def base(self) -> GobType[Any]:
        """The type that is written."""
        return self

    def is_sent(self, value: T) -> bool:
        """False if structs omit a field with this value."""
        return bool(value != self.zero)

    def push(self, out: bytearray, value: T) -> None:
        """Append a value."""
        raise NotImplementedError

    def definition(self, number: int, parts: list[int]) -> Definition:
        """The definition of the type and of its parts with these numbers."""
        raise NotImplementedError

    def reader(self, types: SenderTypes, number: int) -> Callable[[Cursor], T]:
        """How to read a value that was written as the type ``number``; raises GobError."""
        raise NotImplementedError


class Basic[T](GobType[T]):
    """A type that needs no definition."""

    def __init__(
        self,
        name: str,
        number: int,
        zero: T,
        push: Callable[[bytearray, T], None],
        pull: Callable[[Cursor], T],
    ) -> None:
        self.name, self.number, self.zero = name, number, zero
        self._push, self._pull = push, pull

    def push(self, out: bytearray, value: T) -> None:
        self._push(out, value)

    def reader(self, types: SenderTypes, number: int) -> Callable[[Cursor], T]:
        if number != self.number:
            raise GobError(f"gob: {types.describe(number)} instead of {self.name}")
        return self._pull


def _push_text(out: bytearray, value: str) -> None:
    push_octets(out, value.encode("utf-8", "replace"))


def _pull_text(cursor: Cursor) -> str:
    return pull_octets(cursor).decode("utf-8", "replace")


def unsigned(bits: int) -> GobType[int]:
    """Go's unsigned type with this number of bits."""

    def pull(cursor: Cursor) -> int:
        number = cursor.pull_uint()
        if number >> bits:
            raise GobError(f"gob: {number} has more than {bits} bits")
        return number

    return Basic(f"uint{bits}", 3, 0, push_uint, pull)


BOOL: Final = Basic("bool", 1, False, push_uint, lambda cursor: cursor.pull_uint() != 0)
INT: Final = Basic("int", 2, 0, push_int, Cursor.pull_int)
UINT: Final = Basic("uint", 3, 0, push_uint, Cursor.pull_uint)
OCTETS: Final = Basic("[]byte", 5, b"", push_octets, pull_octets)
STRING: Final = Basic("string", 6, "", _push_text, _pull_text)


class Slice[T](GobType[tuple[T, ...]]):
    """A slice, as a tuple."""

    zero = ()

    def __init__(self, element: GobType[T], name: str = "") -> None:
        self.element, self.name, self.parts = element, name, (element,)

    def push(self, out: bytearray, value: tuple[T, ...]) -> None:
        push_uint(out, len(value))
        for element in value:
            self.element.push(out, element)

    def definition(self, number: int, parts: list[int]) -> Definition:
        return Definition(slice=SliceDefinition(Common(self.name, number), *parts))

    def reader(self, types: SenderTypes, number: int) -> Callable[[Cursor], tuple[T, ...]]:
        definition = types.get(number).slice
        if definition is None:
            raise GobError(f"gob: {types.describe(number)} instead of a slice")
        pull = self.element.reader(types, definition.element)
        return lambda cursor: tuple([pull(cursor) for _ in range(cursor.pull_count())])


class Map[K, V](GobType["Mapping[K, V] | None"]):
    """A map; None is Go's nil, which structs omit while they send an empty map."""

    zero = None

    def __init__(self, key: GobType[K], value: GobType[V], name: str = "") -> None:
        self.key, self.value, self.name, self.parts = key, value, name, (key, value)

    def push(self, out: bytearray, value: Mapping[K, V] | None) -> None:
        push_uint(out, len(value or ()))
        for key, element in (value or {}).items():
            self.key.push(out, key)
            self.value.push(out, element)

    def definition(self, number: int, parts: list[int]) -> Definition:
        return Definition(map=MapDefinition(Common(self.name, number), *parts))

    def reader(self, types: SenderTypes, number: int) -> Callable[[Cursor], Mapping[K, V]]:
        definition = types.get(number).map
        if definition is None:
            raise GobError(f"gob: {types.describe(number)} instead of a map")
        key = self.key.reader(types, definition.key)
        value = self.value.reader(types, definition.element)
        return lambda cursor: {key(cursor): value(cursor) for _ in range(cursor.pull_count())}


class Struct[T](GobType[T]):
    """A struct, as a NamedTuple whose fields are in the order of ``fields``: Go's name and type."""

    def __init__(
        self, make: type[T], fields: Mapping[str, GobType[Any]], name: str | None = None
    ) -> None:
        """Go leaves out the name of a struct that is only the element of a map or slice."""
        self.name = make.__name__ if name is None else name
        self.make, self.fields = make, dict(fields)
        self.parts = tuple(fields.values())
        self.zeros = [kind.zero for kind in self.parts]
        self.zero = make(*self.zeros)

    def is_sent(self, value: T) -> bool:
        return True

    def push(self, out: bytearray, value: T) -> None:
        sent = -1
        elements = cast("Iterable[Any]", value)
        for place, (kind, element) in enumerate(zip(self.parts, elements, strict=True)):
            if kind.is_sent(element):
                push_uint(out, place - sent)
                kind.push(out, element)
                sent = place
        out.append(0)

    def definition(self, number: int, parts: list[int]) -> Definition:
        fields = tuple(map(FieldDefinition, self.fields, parts, strict=False))
        return Definition(struct=StructDefinition(Common(self.name, number), fields))

    def reader(self, types: SenderTypes, number: int) -> Callable[[Cursor], T]:
        definition = types.get(number).struct
        if definition is None:
            raise GobError(f"gob: {types.describe(number)} instead of a struct")
        places = {name: place for place, name in enumerate(self.fields)}
        fields = [
            (places.get(name, -1), self._field_reader(name, types, kind))
            for name, kind in definition.fields
        ]
        if fields and all(place < 0 for place, _ in fields):
            raise GobError(
                f"gob: {types.describe(number)} has no fields in common with {self.name}"
            )
        zeros, make, count = self.zeros, self.make, len(fields)

        def pull(cursor: Cursor) -> T:
            values = zeros.copy()
            at = -1
            while distance := cursor.pull_uint():
                at += distance
                if at >= count:
                    raise GobError(
                        f"gob: field {at} is out of range for a struct with {count} fields"
                    )
                place, pull_field = fields[at]
                value = pull_field(cursor)
                if place >= 0:
                    values[place] = value
            return make(*values)

        return pull

    def _field_reader(self, name: str, types: SenderTypes, kind: int) -> Callable[[Cursor], Any]:
        if name not in self.fields:
            return types.skipper(kind)
        try:
            return self.fields[name].reader(types, kind)
        except GobError as error:
            raise GobError(f"{error} in {self.name}.{name}") from None


class Pointer[T](GobType["T | None"]):
    """A pointer, which gob writes as what it points to; None is Go's nil, which is omitted."""

    zero = None

    def __init__(self, target: GobType[T]) -> None:
        self.target = target

    @property
    def base(self) -> GobType[Any]:
        return self.target

    def push(self, out: bytearray, value: T | None) -> None:
        if value is None:
            raise AssertionError("gob: only fields of structs can be nil")
        self.target.push(out, value)

    def reader(self, types: SenderTypes, number: int) -> Callable[[Cursor], T]:
        return self.target.reader(types, number)
