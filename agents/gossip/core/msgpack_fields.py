"""Values in the msgpack maps of memberlist and serf.

Both write text and octets alike, as msgpack's old "raw" type.  A field that is absent has Go's zero
value, as Go's own decoder leaves it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

import msgpack

from podwire.agents.gossip.core.errors import GossipMessageError

if TYPE_CHECKING:
    import enum
    from collections.abc import Callable, Mapping, Sequence

# Fields of one map: memberlist's have 8 at most, serf's 11.  Later versions may add some.
MAX_FIELDS: Final = 64
# Octets of a member's name: a host name has at most 253.  memberlist has no limit.
MAX_NAME: Final = 255
_MAPPED: Final = b"\x00" * 10 + b"\xff" * 2


class Field(NamedTuple):
    """One field: its key, and how its value is read and written.

    An ``optional`` one is not written if it has the value that denotes its absence.
    """

    key: str
    read: Callable[[Any], Any]
    write: Callable[[Any], Any]
    absent: Any
    optional: bool = False


def number(key: str, bits: int) -> Field:
    """An unsigned number."""

    def read(value: Any) -> int:
        if type(value) is not int or not 0 <= value < 1 << bits:
            raise GossipMessageError(f"{value!r:.40} is not a {bits}-bit number")
        return value

    return Field(key, read, int, 0)


def choice(key: str, values: type[enum.IntEnum]) -> Field:
    """One of numbered values; the first one is Go's zero."""

    def read(value: Any) -> enum.IntEnum:
        try:
            return values(value)
        except ValueError:
            raise GossipMessageError(f"{value!r:.40} is not known") from None

    return Field(key, read, int, values(0))


def octets(key: str, limit: int | None = None) -> Field:
    """Octets, at most ``limit``."""

    def read(value: Any) -> bytes:
        if value is None:
            return b""
        if type(value) is not bytes:
            raise GossipMessageError(f"{value!r:.40} is not a string")
        if limit is not None and len(value) > limit:
            raise GossipMessageError(f"{len(value)} bytes, at most {limit} are allowed")
        return value

    return Field(key, read, bytes, b"")


def text(key: str, limit: int = MAX_NAME) -> Field:
    """Text in UTF-8, at most ``limit`` octets."""
    raw = octets(key, limit)

    def read(value: Any) -> str:
        try:
            return str(raw.read(value), "utf-8")
        except UnicodeDecodeError:
            raise GossipMessageError(f"{value!r:.40} is not UTF-8") from None

    return Field(key, read, str.encode, "")


def truth(key: str) -> Field:
    """True or false."""

    def read(value: Any) -> bool:
        if type(value) is not bool:
            raise GossipMessageError(f"{value!r:.40} is not true or false")
        return value

    return Field(key, read, bool, False)


def address(key: str) -> Field:
    """An IPv4 address, 0 for none; Go also writes it as IPv6's ``::ffff:a.b.c.d``."""

    def read(value: Any) -> int:
        if value is None or value == b"":
            return 0
        if type(value) is bytes and len(value) == 16 and value.startswith(_MAPPED):
            value = value[12:]
        if type(value) is not bytes or len(value) != 4:
            raise GossipMessageError(f"{value!r:.80} is not an IPv4 address")
        return int.from_bytes(value, "big")

    def write(value: int) -> bytes:
        return value.to_bytes(4, "big") if value else b""

    return Field(key, read, write, 0)


def unpack(data: bytes, items: int = MAX_FIELDS) -> Any:
    """One msgpack value that fills ``data``; no list or map in it has more than ``items``."""
    try:
        return msgpack.unpackb(data, raw=True, max_array_len=items, max_map_len=items)
    except (ValueError, msgpack.UnpackException) as error:
        raise GossipMessageError(f"not msgpack: {describe_error(error)}") from None


def describe_error(error: Exception) -> str:
    """Return the message of an error of msgpack, or its type if it has none."""
    return str(error) or type(error).__name__


def pack(value: Any) -> bytes:
    """The octets of a value."""
    return cast("bytes", msgpack.packb(value, use_bin_type=False))


def read_fields(value: Any, fields: Sequence[Field], what: str) -> list[Any]:
    """The fields of an unpacked map, in their order; others in it are ignored."""
    if not isinstance(value, dict):
        raise GossipMessageError(f"{what}: expected a map, got {value!r:.40}")
    found = []
    for field in fields:
        key = field.key.encode()
        try:
            found.append(field.read(value[key]) if key in value else field.absent)
        except GossipMessageError as error:
            raise GossipMessageError(f"{what}: {field.key}: {error}") from None
    return found


def write_fields(values: Sequence[Any], fields: Sequence[Field]) -> Mapping[str, Any]:
    """The map of a message."""
    return {
        field.key: field.write(value)
        for field, value in zip(fields, values, strict=True)
        if not field.optional or value != field.absent
    }
