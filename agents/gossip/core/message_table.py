"""Messages of memberlist and serf alike: a type octet, then a msgpack map."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.msgpack_fields import (
    Field,
    pack,
    read_fields,
    unpack,
    write_fields,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence


# The size of the cache of parsed messages: an update of each of a few thousand members.
REMEMBERED: Final = 4096


class MessageTable[Message]:
    """Reads and writes the messages of one protocol: each type's class, and its map's fields.

    Messages of the types in ``updates`` arrive repeatedly from many members, so they are parsed
    once and cached.
    """

    def __init__(
        self,
        types: Mapping[int, tuple[type[Any], Sequence[Field]]],
        updates: Collection[int] = (),
    ) -> None:
        self._types = types
        self._updates = updates
        self._parse_update = functools.lru_cache(REMEMBERED)(self._parse)
        self._classes = {made: (kind, fields) for kind, (made, fields) in types.items()}

    def parse(self, data: bytes) -> Message | None:
        """Read a message; None for a type that is not in the table.  Raises GossipMessageError."""
        if not data:
            raise GossipMessageError("empty message")
        if data[0] in self._updates:
            return self._parse_update(data)
        return self._parse(data) if data[0] in self._types else None

    def _parse(self, data: bytes) -> Message:
        return self.parse_map(data[0], unpack(data[1:]))

    def parse_map(self, kind: int, value: object) -> Message:
        """Read a message of a type in the table whose map is unpacked already."""
        made, fields = self._types[kind]
        message: Message = made(*read_fields(value, fields, made.__name__))
        return message

    def emit(self, message: Any) -> bytes:
        """The octets of a message."""
        kind, fields = self._classes[type(message)]
        return bytes((kind,)) + pack(write_fields(message, fields))
