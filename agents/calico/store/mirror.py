"""A copy of parts of the datastore, kept current by watches, for felix, confd and controllers."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.store.datastore import Query
from podwire.emulator.base import task_order
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.base.notices import level_of
from podwire.etcd.client import CompactedError, EtcdError, list_and_watch

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Iterable, Sequence

    from podwire.agents.calico.store.datastore import Datastore, DatastoreEvent, KVPair

    OnChange = Callable[[tuple[str, ...]], None]

# Between attempts to read everything again while etcd fails.
RETRY_S: Final = 1.0
RESOURCES: Final = "/calico/resources/"


class Mirror:
    """All keys under some prefixes of ``/calico/``.

    ``items`` holds the current keys.  ``on_change`` is called from the task of ``run`` with the
    keys that changed, the first time with all keys; it must not block, so it should only note
    the keys and wake another task.  Changes of resources arrive in the order they were made;
    changes under other prefixes are ordered only within their prefix.  Several readers of one
    process can ``subscribe`` and so share one copy and one watch.
    """

    def __init__(
        self,
        datastore: Datastore,
        prefixes: Sequence[str],
        on_change: OnChange | None,
        log: logging.Logger,
    ) -> None:
        self._datastore = datastore
        self._prefixes = tuple(
            prefix
            for prefix in dict.fromkeys(prefixes)
            if not any(prefix != other and prefix.startswith(other) for other in prefixes)
        )
        self._log = log
        self.items: dict[str, KVPair] = {}
        self.revision = 0
        # Set once everything has been read for the first time.
        self.synced = asyncio.Event()
        self._subscribers: list[tuple[tuple[str, ...], OnChange]] = []
        if on_change is not None:
            self.subscribe(self._prefixes, on_change)

    def subscribe(self, prefixes: Sequence[str], on_change: OnChange) -> None:
        """Call ``on_change`` for keys under these prefixes, which the mirror must cover."""
        assert all(prefix.startswith(self._prefixes) for prefix in prefixes), prefixes
        theirs = tuple(prefixes)
        self._subscribers.append((theirs, on_change))
        if self.synced.is_set():
            on_change(tuple(key for key in self.items if key.startswith(theirs)))

    def unsubscribe(self, on_change: OnChange) -> None:
        """Undo ``subscribe``."""
        self._subscribers = [each for each in self._subscribers if each[1] != on_change]

    def _notify(self, keys: Iterable[str], *, always: bool = False) -> None:
        touched = tuple(keys)
        for prefixes, on_change in self._subscribers:
            theirs = tuple(key for key in touched if key.startswith(prefixes))
            if theirs or always:
                on_change(theirs)

    async def read(self, prefixes: Sequence[str] = ()) -> None:
        """Read once, as soon as etcd answers; with ``prefixes`` only that part."""
        while True:
            try:
                await self._read(prefixes or self._prefixes)
                return
            except EtcdError as error:
                self._log_rejection(error)
            await asyncio.sleep(RETRY_S)

    async def run(self, *, has_read: bool = False) -> None:
        """Follow the datastore until cancelled; ``has_read`` continues from a complete ``read``."""
        await list_and_watch(
            lambda: self._read(self._prefixes),
            self._watch_all,
            retry=BackoffPolicy(RETRY_S, RETRY_S),
            on_error=self._log_rejection,
            on_compacted=self._log_compaction,
            retried=(EtcdError,),
            listed_revision=self.revision if has_read else None,
        )

    def _log_compaction(self, error: CompactedError) -> None:
        self._log.warning("watch of %s: %s; relisting", self._prefixes[0], error)

    def _log_rejection(self, error: Exception) -> None:
        self._log.log(level_of(error), "datastore: %s; retrying in %s s", error, RETRY_S)

    async def _read(self, prefixes: Sequence[str]) -> int:
        """Replace the copy with the keys under these prefixes, and return their revision."""
        queries = [Query(prefix, prefix=True) for prefix in prefixes]
        snapshot = await self._datastore.read(*queries)
        now = {kvp.key: kvp for found in snapshot.results for kvp in found}
        # Values count too: after etcd's data was replaced, a revision can have another one.
        keys = dict.fromkeys((*self.items, *now))
        changed = [key for key in keys if now.get(key) != self.items.get(key)]
        self.items = now
        self.revision = snapshot.revision
        if changed or not self.synced.is_set():
            first = not self.synced.is_set()
            self.synced.set()
            self._notify(changed, always=first)
        return snapshot.revision

    async def _watch_all(self, start: int) -> None:
        """Run all watches until one of them fails, and raise its error.

        A TaskGroup does not suit a caller that retries: it hides a cancellation if a watch fails
        concurrently.
        """
        watches = [
            asyncio.create_task(self._follow(prefixes, start), name=f"calico.watch{prefixes[0]}")
            for prefixes in _watches(self._prefixes)
        ]
        try:
            await asyncio.wait(watches, return_when=asyncio.FIRST_EXCEPTION)
            for watch in watches:
                if watch.done():
                    watch.result()
        finally:
            for watch in watches:
                watch.cancel()
            await task_order.join(*watches)

    async def _follow(self, prefixes: tuple[str, ...], start: int) -> None:
        following = self._datastore.watch(_common(prefixes), from_revision=start, only=prefixes)
        async with following as changes:
            async for batch in changes:
                self._apply(batch)

    def _apply(self, batch: tuple[DatastoreEvent, ...]) -> None:
        touched: dict[str, None] = {}
        for kind, kvp in batch:
            self.revision = max(self.revision, kvp.revision)
            if kind == "PUT":
                self.items[kvp.key] = kvp
            elif self.items.pop(kvp.key, None) is None:
                continue
            touched[kvp.key] = None
        if touched:
            self._notify(touched)


def _watches(prefixes: Sequence[str]) -> list[tuple[str, ...]]:
    """The prefixes that share a watch: those of resources.

    The remaining keys are mostly other nodes' IPAM data: a shared watch would wake every
    node at every address assignment.
    """
    resources = tuple(prefix for prefix in prefixes if prefix.startswith(RESOURCES))
    alone: list[tuple[str, ...]] = [(each,) for each in prefixes if each not in resources]
    return [resources, *alone] if resources else alone


def _common(prefixes: Sequence[str]) -> str:
    low, high = min(prefixes), max(prefixes)
    for at, char in enumerate(low):
        if at >= len(high) or high[at] != char:
            return low[:at]
    return low
