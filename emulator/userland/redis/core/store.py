"""The databases of a server: keys, their expiry, and the memory limit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.values import OVERHEAD_BYTES, CommandError, cost_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.userland.redis.core.values import Value

# Keys and values of one server.  The pods of a node share a process, so that one that is filled
# by mistake must not end the others; ``maxmemory`` can only lower it.
MAX_MEMORY_BYTES: Final = 32 * 1024 * 1024
OUT_OF_MEMORY: Final = "OOM command not allowed when used memory > 'maxmemory'."
# Expired keys are removed at most this often; Redis does it ten times a second.
EXPIRY_PAUSE_MS: Final = 100


class Database:
    """The keys of one database; expiry times are Unix milliseconds."""

    __slots__ = ("expires", "number", "values")

    def __init__(self, number: int) -> None:
        self.number = number
        self.values: dict[bytes, Value] = {}
        self.expires: dict[bytes, int] = {}


def _cost(key: bytes, value: Value) -> int:
    return len(key) + 2 * OVERHEAD_BYTES + cost_of(value)


class Memory:
    """Estimates the size of all keys: what was counted once, and all that was written since."""

    __slots__ = ("_counted", "_grown", "full", "limit", "peak")

    def __init__(self) -> None:
        self.limit = MAX_MEMORY_BYTES
        self.peak = 0
        # True from a rejected write until something is removed.
        self.full = False
        self._counted = 0
        self._grown = 0

    def grow(self, size: int) -> None:
        """Note that as many bytes were written, or removed."""
        self._grown += size

    def may_exceed(self, limit: int) -> bool:
        """True if keys must be recounted, which is done once for each 1/64 that is written."""
        return self._counted + self._grown > limit and (
            self._counted > limit or self._grown > limit // 64
        )

    def count(self, databases: Iterator[Database]) -> int:
        """The size of all keys."""
        self._grown = 0
        self._counted = sum(_cost(*pair) for db in databases for pair in db.values.items())
        self.peak = max(self.peak, self._counted)
        return self._counted


class Store:
    """All databases; a replica waits for its master to remove what has expired."""

    def __init__(self, databases: int) -> None:
        self.count = databases
        self.memory = Memory()
        self.is_replica = False
        # True while the master's commands are executed: for them, nothing has expired.
        self.applying = False
        # Expired keys not yet propagated to the replicas.
        self.gone: list[tuple[int, bytes]] = []
        self.expired_keys = 0
        self._databases: dict[int, Database] = {}
        self._next_ms: int | None = None

    def __iter__(self) -> Iterator[Database]:
        return iter([self._databases[number] for number in sorted(self._databases)])

    def database(self, number: int) -> Database:
        """A database; raises CommandError if there is none with this number."""
        if not 0 <= number < self.count:
            raise CommandError("ERR DB index is out of range")
        if number not in self._databases:
            self._databases[number] = Database(number)
        return self._databases[number]

    def swap(self, first: int, second: int) -> None:
        """Exchange two databases; raises CommandError."""
        one, other = self.database(first), self.database(second)
        one.number, other.number = second, first
        self._databases[first], self._databases[second] = other, one

    def replace(self, databases: list[Database]) -> None:
        """Take other databases for all there are."""
        self._databases = {db.number: db for db in databases}
        self.count = max([self.count, *(db.number + 1 for db in databases)])
        times = [time for db in databases for time in db.expires.values()]
        self._next_ms = min(times, default=None)
        self.memory.count(iter(self))

    def expire_at(self, db: Database, key: bytes, time_ms: int) -> None:
        """Let a key expire at a time."""
        db.expires[key] = time_ms
        self._next_ms = time_ms if self._next_ms is None else min(self._next_ms, time_ms)

    def is_expired(self, db: Database, key: bytes, now_ms: int) -> bool:
        """True if the key's time has come; it is then removed."""
        time_ms = db.expires.get(key)
        if time_ms is None or now_ms < time_ms or self.applying:
            return False
        if not self.is_replica:
            self._remove(db, key)
            self.expired_keys += 1
        return True

    def _remove(self, db: Database, key: bytes) -> None:
        db.expires.pop(key, None)
        del db.values[key]
        self.gone.append((db.number, key))
        self.memory.full = False

    @property
    def next_expiry_ms(self) -> int | None:
        """When ``remove_expired`` has something to do."""
        return None if self.is_replica else self._next_ms

    def remove_expired(self, now_ms: int) -> None:
        """Remove all keys whose time has come."""
        if self._next_ms is None or self._next_ms > now_ms or self.is_replica:
            return
        upcoming: list[int] = []
        for db in self:
            for key in [key for key, time_ms in db.expires.items() if time_ms <= now_ms]:
                self._remove(db, key)
                self.expired_keys += 1
            upcoming += db.expires.values()
        self._next_ms = max(min(upcoming), now_ms + EXPIRY_PAUSE_MS) if upcoming else None

    def evict(self, policy: str) -> None:
        """Evict keys if the memory is used up and the policy allows it, else raise CommandError."""
        memory = self.memory
        if memory.full:
            raise CommandError(OUT_OF_MEMORY)
        if not memory.may_exceed(memory.limit):
            return
        excess = memory.count(iter(self)) - memory.limit
        if excess > 0 and policy != "noeviction":
            # Some more, so that not every write must count and evict.
            excess = self._evict(
                excess + memory.limit // 16, volatile=policy.startswith("volatile")
            )
            memory.count(iter(self))
        if excess > 0:
            memory.full = True
            raise CommandError(OUT_OF_MEMORY)

    def _evict(self, excess: int, *, volatile: bool) -> int:
        """Remove keys until this much is free; returns what is missing.

        Redis evicts the least used of a few keys that it picks; here the oldest go first.
        """
        for db in self:
            for key in list(db.expires if volatile else db.values):
                if excess <= 0:
                    return 0
                excess -= _cost(key, db.values[key])
                self._remove(db, key)
        return max(0, excess)
