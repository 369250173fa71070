"""Detects that etcd's history was replaced; ``core/continuity.py`` has the rules.

A client compares what it has seen with the server's data on each new connection, before any other
call.  After a replacement, its watches and waiting writes raise ``HistoryReplacedError``.  A daemon
that also keeps revisions or leases runs in ``History.unbroken``, and starts again after that error.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.etcd.client.model import kv_from
from podwire.etcd.core.continuity import Change, Position, find_break, has_happened
from podwire.etcd.core.errors import Code, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence

    from podwire.etcd.client.model import Event
    from podwire.etcd.core.mvcc import KeyValue

    Read = Callable[[pb.RangeRequest], Awaitable[pb.RangeResponse]]

# The revision is compacted, or this user may not read the key: the read proves nothing.
_INCONCLUSIVE: Final = frozenset({Code.OUT_OF_RANGE, Code.PERMISSION_DENIED, Code.INVALID_ARGUMENT})
# Any key gives a header.
_FIRST_KEY: Final = b"\0"


class HistoryReplacedError(EtcdError):
    """The revisions and leases that the client knows are void; read everything again."""

    def __init__(self, reason: str, *, logged: bool) -> None:
        super().__init__(Code.ABORTED, f"etcd's data was replaced: {reason}")
        self.logged = logged


class History:
    """What a client has seen of etcd; it can be passed on to a later client."""

    def __init__(self) -> None:
        # The number of replacements so far.
        self.generation = 0
        # Called after each replacement.
        self.on_replaced: list[Callable[[], None]] = []
        self._reason, self._is_logged = "", False
        self._cluster_id = self._revision = 0
        # The newest put and the newest deletion that were seen; ``find_break`` looks for both.
        self._put: KeyValue | None = None
        self._deleted: KeyValue | None = None

    @property
    def is_empty(self) -> bool:
        """Whether nothing has been seen, so that any history continues this one."""
        return not self._revision

    def note_header(self, header: pb.ResponseHeader) -> None:
        """Record the header of a response."""
        if header.revision > self._revision:
            self._cluster_id, self._revision = header.cluster_id, header.revision

    def note_keys(self, kvs: Iterable[KeyValue]) -> None:
        """Record keys that were read with their values."""
        for kv in kvs:
            if self._put is None or kv.mod_revision > self._put.mod_revision:
                self._put = kv

    def note_events(self, events: Sequence[Event]) -> None:
        """Record the events of a watch."""
        for kind, kv, _ in events:
            if kind == "PUT":
                if self._put is None or kv.mod_revision > self._put.mod_revision:
                    self._put = kv
            elif self._deleted is None or kv.mod_revision > self._deleted.mod_revision:
                self._deleted = kv

    async def find_break(self, read: Read) -> str:
        """Return why the server of ``read`` has another history, or ""; raises EtcdError."""
        seen = Position(self._cluster_id, self._revision)
        for change in self._changes() or [Change(_FIRST_KEY, 0, None)]:
            try:
                reason = await _find_break(read, seen, change)
            except EtcdError as error:
                if error.code not in _INCONCLUSIVE:
                    raise
            else:
                if reason:
                    return reason
        return ""

    def _changes(self) -> list[Change]:
        changes = []
        if self._put is not None:
            changes.append(Change(self._put.key, self._put.mod_revision, self._put))
        if self._deleted is not None:
            changes.append(Change(self._deleted.key, self._deleted.mod_revision, None))
        return changes

    def replace(self, reason: str, *, logged: bool) -> None:
        """Forget what was seen, and notify the client's users."""
        self.generation += 1
        self._reason, self._is_logged = reason, logged
        self._cluster_id = self._revision = 0
        self._put = self._deleted = None
        for notify in [*self.on_replaced]:
            notify()

    def require(self, generation: int) -> None:
        """Raise HistoryReplacedError if there has been a replacement since a generation."""
        if generation != self.generation:
            raise HistoryReplacedError(self._reason, logged=self._is_logged)

    @contextlib.asynccontextmanager
    async def unbroken(self) -> AsyncIterator[None]:
        """Run the body; at a replacement, cancel it and raise HistoryReplacedError."""
        # A timeout without a deadline serves as a cancel scope, which ``interrupt`` expires.
        generation, scope = self.generation, asyncio.timeout(None)

        def interrupt() -> None:
            if not scope.expired():
                scope.reschedule(asyncio.get_running_loop().time())

        self.on_replaced.append(interrupt)
        try:
            async with scope:
                yield
        except TimeoutError:
            self.require(generation)
            raise
        finally:
            self.on_replaced.remove(interrupt)


async def _find_break(read: Read, seen: Position, change: Change) -> str:
    """Check one change against its key's current state, and against the past only if necessary."""
    now = await read(pb.RangeRequest(key=change.key))
    if reason := find_break(seen, Position(now.header.cluster_id, now.header.revision)):
        return reason
    if not change.revision:
        return ""
    is_there = has_happened(change, _only_key(now))
    if is_there is None:
        past = await read(pb.RangeRequest(key=change.key, revision=change.revision))
        is_there = _only_key(past) == change.kv
    return "" if is_there else f"it lacks the change of revision {change.revision}"


def _only_key(response: pb.RangeResponse) -> KeyValue | None:
    return kv_from(response.kvs[0]) if response.kvs else None
