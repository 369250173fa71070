"""The append-only file in the format of Redis 4 to 6: a snapshot, then the commands after it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.userland.redis.core.rdb import dump, load_preamble
from podwire.emulator.userland.redis.core.resp import ProtocolError, RequestParser, encode_request

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args
    from podwire.emulator.userland.redis.core.store import Database, Store

# The file is rewritten when its commands exceed both this and its snapshot, which bounds its size.
MAX_COMMAND_BYTES: Final = 1 << 20


class FileWrite(NamedTuple):
    """The new content of the file, or bytes to ``append``."""

    data: bytes
    append: bool


class AppendOnlyFile:
    """Collects the changes that must be in the file before their replies are sent."""

    def __init__(self) -> None:
        self._pending = bytearray()
        self._db = -1
        # Bytes that may still be appended; negative if the file must be rewritten.
        self._room = -1

    def record(self, db: int, commands: list[Args]) -> None:
        """Add the commands that repeat a change of a database."""
        if self._room < 0:
            return
        if db != self._db:
            commands, self._db = [[b"SELECT", b"%d" % db], *commands], db
        data = b"".join(map(encode_request, commands))
        self._pending += data
        self._room -= len(data)

    def invalidate(self) -> None:
        """Note that the data has changed in a way that is not recorded."""
        self._room = -1
        self._pending.clear()

    def take(self, store: Store) -> FileWrite | None:
        """Return the write that brings the file up to date, if it is not."""
        pending = bytes(self._pending)
        self._pending.clear()
        if self._room >= 0:
            return FileWrite(pending, append=True) if pending else None
        snapshot = dump(store)
        self._db, self._room = -1, max(MAX_COMMAND_BYTES, len(snapshot))
        return FileWrite(snapshot, append=False)


def parse_append_only(data: bytes) -> tuple[list[Database], list[Args]]:
    """Return the snapshot and the commands, without an incomplete last one; raises WireError."""
    databases, rest = load_preamble(data) if data.startswith(b"REDIS") else ([], data)
    parser = RequestParser()
    parser.feed(rest)
    try:
        return databases, [words for words in iter(parser.next, None) if words]
    except ProtocolError as error:
        raise WireError(str(error)) from None
