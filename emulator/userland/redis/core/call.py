"""One command as it is executed: its client, its database, what it changes."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.values import (
    MAX_INT,
    MIN_INT,
    SYNTAX,
    WRONG_TYPE,
    CommandError,
    Hash,
    List,
    Set,
    SortedSet,
    Value,
    cost_of,
    parse_int,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.redis.core.client import Client
    from podwire.emulator.userland.redis.core.resp import Reply
    from podwire.emulator.userland.redis.core.server import Server

type Args = list[bytes]
NEGATIVE_TIMEOUT: Final = "ERR timeout is negative"


class Blocked(Exception):  # noqa: N818 - not an error: the client waits
    """The command has no answer yet: it is tried again when one of the keys changes.

    ``otherwise`` returns the reply if the wait times out, at the Unix time ``until_ms``; None is
    never.  ``offset`` is the replication offset that WAIT waits for.
    """

    def __init__(
        self,
        keys: Args,
        until_ms: int | None,
        otherwise: Callable[[], Reply],
        offset: int = 0,
    ) -> None:
        super().__init__()
        self.keys = keys
        self.until_ms = until_ms
        self.otherwise = otherwise
        self.offset = offset


@dataclass(frozen=True, slots=True)
class Command:
    """An entry of the command table.

    ``arity`` counts the name; negative means "at least".  ``flags`` has ``w`` for commands that
    write, ``m`` for those that need memory, ``r`` for those that read, ``s`` for those that a
    subscriber may send, ``a`` for those that need no password, ``n`` for those that a transaction
    cannot have, ``q`` for those that it runs immediately.  ``first``, ``last`` and ``step`` specify
    which words are keys.
    """

    run: Callable[[Call, Args], Reply]
    arity: int
    flags: str = ""
    first: int = 0
    last: int = 0
    step: int = 1

    def keys(self, words: Args) -> Args:
        """The keys in a request."""
        if not self.first:
            return []
        last = self.last if self.last >= 0 else len(words) + self.last
        return words[self.first : last + 1 : self.step]


class Call:
    """The execution of one command; ``now_ms`` is the Unix time."""

    __slots__ = ("changes", "client", "db", "effects", "now_ms", "server", "store", "touched")

    def __init__(self, server: Server, client: Client, now_ms: int) -> None:
        self.server = server
        self.client = client
        self.store = server.store
        self.db = server.store.database(client.db)
        self.now_ms = now_ms
        self.changes = 0
        self.touched: Args = []  # the changed keys, for WATCH
        # What replicas get instead of the command, if replaying it there could give another result.
        self.effects: list[Args] | None = None

    def find(self, key: bytes) -> Value | None:
        """The value of a key that has not expired."""
        if self.db.expires and self.store.is_expired(self.db, key, self.now_ms):
            return None
        return self.db.values.get(key)

    def lookup[T: (bytes, List, Hash, Set, SortedSet)](self, key: bytes, kind: type[T]) -> T | None:
        """The value if the key exists; raises CommandError if it has another type."""
        value = self.find(key)
        if value is None:
            return None
        if not isinstance(value, kind):
            raise CommandError(WRONG_TYPE)
        return value

    def make[T: (bytes, List, Hash, Set, SortedSet)](self, key: bytes, kind: type[T]) -> T:
        """The value of the key, made if it has none."""
        found = self.lookup(key, kind)
        if found is None:
            self.db.values[key] = found = kind()
        return found

    def put(self, key: bytes, value: Value, *, keep_expiry: bool = False) -> None:
        """Set a key to a new value; one that is empty removes it."""
        if not keep_expiry:
            self.db.expires.pop(key, None)
        self.db.values[key] = value
        if not isinstance(value, bytes):
            self.store.memory.grow(cost_of(value))
        self.changed(key)

    def changed(self, key: bytes, count: int = 1) -> None:
        """Note changes to a key; without elements it is removed."""
        if not count:
            return
        self.changes += count
        self.touched.append(key)
        value = self.db.values.get(key)
        if value is not None and not isinstance(value, bytes) and not len(value):
            del self.db.values[key]
            self.db.expires.pop(key, None)

    def remove(self, key: bytes) -> bool:
        """Remove a key; False if there is none."""
        if self.find(key) is None:
            return False
        del self.db.values[key]
        self.db.expires.pop(key, None)
        self.changed(key)
        return True

    def replicate(self, *commands: Args) -> None:
        """Send these to replicas instead of the command itself."""
        self.effects = [*(self.effects or []), *commands]


def deadline(call: Call, text: bytes) -> int | None:
    """The end of a blocking command's wait, None for 0; raises CommandError."""
    try:
        seconds = float(text)
    except ValueError:
        seconds = float("nan")
    if not -1e12 < seconds < 1e12:
        raise CommandError("ERR timeout is not a float or out of range")
    if seconds < 0:
        raise CommandError(NEGATIVE_TIMEOUT)
    return call.now_ms + int(seconds * 1000) if seconds else None


def span(size: int, start: bytes, stop: bytes) -> tuple[int, int]:
    """The half-open range for two indices, of which negative ones count from the end."""
    first, last = parse_int(start), parse_int(stop)
    first = max(0, first + size if first < 0 else first)
    last = last + size if last < 0 else last
    return first, max(first, min(last, size - 1) + 1)


def option_value(args: Args, at: int) -> bytes:
    """The word after an option; raises CommandError if there is none."""
    if at + 1 >= len(args):
        raise CommandError(SYNTAX)
    return args[at + 1]


def checked(number: int, error: str = "ERR increment or decrement would overflow") -> int:
    """The number if it fits into 64 bits; raises CommandError."""
    if not MIN_INT <= number <= MAX_INT:
        raise CommandError(error)
    return number


def text_of(word: bytes) -> str:
    """A word in a message."""
    return word.decode("utf-8", "surrogateescape")
