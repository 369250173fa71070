"""The replication stream: the commands sent to replicas, and the backlog."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import random

NO_ID: Final = "0" * 40


def new_id(rng: random.Random) -> str:
    """A replication or run id."""
    return f"{rng.getrandbits(160):040x}"


class Stream:
    """Replicas that were away shortly get only what they missed, if the backlog still has it.

    ``offset`` counts all bytes of the stream.  A replica that becomes master takes a new id, and
    keeps the old one for those who followed the same master as it did.
    """

    __slots__ = ("_backlog", "id", "limit", "offset", "old_id", "old_offset")

    def __init__(self, rng: random.Random, limit: int) -> None:
        self.id = new_id(rng)
        self.old_id = NO_ID
        self.old_offset = -1
        self.offset = 0
        self.limit = limit
        self._backlog: bytearray | None = None

    @property
    def active(self) -> bool:
        """True since the first replica came."""
        return self._backlog is not None

    @property
    def length(self) -> int:
        """Bytes in the backlog."""
        return len(self._backlog or b"")

    def begin(self) -> None:
        """Keep a backlog from now on."""
        if self._backlog is None:
            self._backlog = bytearray()

    def restart(self, stream_id: str, offset: int) -> None:
        """Follow a master's stream from an offset."""
        self.id, self.old_id, self.old_offset = stream_id, NO_ID, -1
        self.offset = offset
        self._backlog = bytearray()

    def append(self, data: bytes) -> None:
        """Add to the stream."""
        if self._backlog is None:
            return
        self.offset += len(data)
        self._backlog += data
        # Cut seldom, as it moves all that stays.
        if len(self._backlog) > self.limit + self.limit // 4:
            del self._backlog[: len(self._backlog) - self.limit]

    def since(self, stream_id: str, offset: int) -> bytes | None:
        """What a replica missed that wants to resume at ``offset``; None if it needs everything."""
        known = stream_id == self.id or (
            stream_id == self.old_id and 0 <= offset <= self.old_offset
        )
        first = self.offset - self.length + 1
        if self._backlog is None or not known or not first <= offset <= self.offset + 1:
            return None
        return bytes(self._backlog[offset - first :])

    def take_over(self, rng: random.Random) -> None:
        """Become master: a new id, while the old one stays valid up to here."""
        self.old_id, self.old_offset = self.id, self.offset + 1
        self.id = new_id(rng)
