"""The watch cache: all objects in memory, fed by one etcd watch and serving many client watches.

One watch gives one order of events and one current revision, which is the resourceVersion of every
list.  Besides ``/registry/`` it may follow the key prefixes of a pod network's resources.  Objects
and events are encoded once for all watchers (see ``watchers.py``).  A read waits until the cache
has this server's latest write, so clients read their own writes.

The records of a ``StorageView`` become objects as they enter the cache.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.config import (
    DECODED_S,
    EVENTS_BEFORE_TRIM,
    FRESH_TIMEOUT_S,
    WATCH_RING,
    WATCH_RING_BYTES,
    WATCH_RING_DECODED,
    WATCH_RING_OLDER,
    WATCH_RING_S,
)
from podwire.agents.apiserver.storage.entries import Entry, Event, decode
from podwire.agents.apiserver.storage.revisions import Revisions
from podwire.agents.apiserver.storage.watchers import Watchers
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.base.cpython.memory import trim
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.notices import level_of
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import (
    expired,
    too_large_revision,
    unavailable,
)
from podwire.etcd.client import HistoryReplacedError, list_and_watch, prefix_end

if TYPE_CHECKING:
    import logging
    from collections.abc import Awaitable, Callable, Iterable

    from podwire.agents.apiserver.config import StorageView
    from podwire.agents.apiserver.storage.selection import Selection
    from podwire.agents.apiserver.storage.store import Store, Stored, StoreEvent, Written
    from podwire.agents.apiserver.storage.watchers import Deliver
    from podwire.emulator.kube.apimachinery.objects import Object


PREFIX: Final = b"/registry/"
RETRY_S: Final = 0.2


class Bucket:
    """All objects of one directory (``ResourceType.directory``)."""

    __slots__ = (
        "_decoded",
        "_order",
        "_recent",
        "_ring_bytes",
        "entries",
        "oldest",
        "ring",
        "watchers",
    )

    def __init__(self, revision: int) -> None:
        self.entries: dict[str, Entry] = {}
        self._order: list[str] | None = None
        # The recent events, oldest first, from which a watch resumes.
        self.ring: deque[Event] = deque()
        self._ring_bytes = 0
        # How many of the newest events may still hold decoded objects.
        self._decoded = 0
        # How many events there were in each of the last seconds, as ``settle`` counts them.
        self._recent = deque([0], maxlen=WATCH_RING_S)
        # A watch may resume after any revision from here on.
        self.oldest = revision
        self.watchers = Watchers()

    def order(self) -> list[str]:
        """Keys in list order."""
        if self._order is None:
            self._order = sorted(self.entries)
        return self._order

    def snapshot(self) -> list[Entry]:
        """All objects in list order, as they are now."""
        entries = self.entries
        return [entries[key] for key in self.order()]

    def put(self, entry: Entry) -> Event:
        """Store a new version."""
        before = self.entries.get(entry.key)
        self.entries[entry.key] = entry
        if before is None:
            self._order = None
        return self._happened(Event(before, entry, entry.revision))

    def drop(self, key: str, revision: int) -> Event | None:
        """Remove an object; None if it was not there."""
        before = self.entries.pop(key, None)
        if before is None:
            return None
        self._order = None
        return self._happened(Event(before, None, revision))

    def replace(self, entries: dict[str, Entry]) -> None:
        """Replace all objects without events; for a directory that has no watchers."""
        self.entries = entries
        self._order = None

    def _happened(self, event: Event) -> Event:
        self._remember(event)
        for deliver in self.watchers.of(event):
            deliver(event)
        return event

    def _remember(self, event: Event) -> None:
        ring = self.ring
        ring.append(event)
        self._ring_bytes += len(event.last.value)
        self._recent[-1] += 1
        while len(ring) > WATCH_RING or self._ring_bytes > WATCH_RING_BYTES:
            self._drop_oldest()
        self._decoded = min(self._decoded + 1, len(ring))
        if self._decoded > WATCH_RING_DECODED:
            ring[-self._decoded].forget()
            self._decoded = WATCH_RING_DECODED

    def _drop_oldest(self) -> None:
        old = self.ring.popleft()
        self._ring_bytes -= len(old.last.value)
        self.oldest = old.revision

    def settle(self) -> bool:
        """Free what is no longer needed, once in DECODED_S; return whether something is left."""
        ring = self.ring
        new = min(self._recent[-1], self._decoded)
        for place in range(new + 1, self._decoded + 1):
            ring[-place].forget()
        self._decoded = new
        self._recent.append(0)
        kept = max(WATCH_RING_OLDER, sum(self._recent))
        while len(ring) > kept:
            self._drop_oldest()
        return new > 0 or len(ring) > WATCH_RING_OLDER

    def since(self, revision: int) -> list[Event]:
        """Events after ``revision``; StatusError 410 if they are no longer known."""
        if revision < self.oldest:
            raise expired(f"too old resource version: {revision} ({self.oldest})")
        return [event for event in self.ring if event.revision > revision]

    def at(self, revision: int) -> Bucket:
        """A copy with the objects of an earlier revision; StatusError 410 as from ``since``."""
        past = Bucket(revision)
        past.entries = dict(self.entries)
        for event in reversed(self.since(revision)):
            if event.before is None:
                del past.entries[event.last.key]
            else:
                past.entries[event.last.key] = event.before
        return past


class Cache:
    """All buckets and the revision they have reached."""

    def __init__(
        self,
        store: Store,
        log: logging.Logger,
        roots: tuple[str, ...] = (),
        views: Iterable[StorageView] = (),
    ) -> None:
        """``roots`` are key prefixes in addition to ``/registry/``, ending in a slash."""
        self._store = store
        self._roots = tuple(root.encode() for root in roots)
        self._views = {view.prefix.encode(): view for view in views}
        self._log = log
        self._buckets: dict[str, Bucket] = {}
        self._waiting = Revisions(FRESH_TIMEOUT_S)
        # The revision of this server's latest write, for which ``fresh`` waits.
        self._written = 0
        # What this server is writing, by key: the watch may deliver it before etcd responds.
        self._begun: dict[bytes, tuple[bytes, Object]] = {}
        # What it wrote and the watch has not brought yet, by key and revision.
        self._expected: dict[tuple[bytes, int], Entry] = {}
        # Every change after this revision has been seen.
        self._complete_from = 0
        self._next_watcher = 0
        self._settling: asyncio.TimerHandle | None = None
        # The events since memory was last returned to the system.
        self._events = 0
        self.revision = 0
        self.loaded = asyncio.Event()
        self.is_closing = False
        # Called after any change below a directory, and after the first load.
        self.on_change: dict[str, Callable[[], None]] = {}
        # Called with the directory of each event below one of the roots.
        self.on_root_event: Callable[[str, Event], None] = lambda directory, event: None

    async def run(self) -> None:
        """Keep the cache in step with etcd until cancelled.

        An unexpected error ends it, and so the server: its next start reads everything again.
        """
        await list_and_watch(
            self._load,
            self._follow,
            retry=BackoffPolicy(RETRY_S, RETRY_S),
            on_error=self._note_failure,
            # The store reports an unreachable etcd as a StatusError.
            retried=(PodwireError, OSError),
        )

    def _note_failure(self, error: Exception) -> None:
        if isinstance(error, HistoryReplacedError):
            # Both revisions are void, and reads wait for the next load.
            self.revision, self._written = 0, 1
        self._log.log(level_of(error), "etcd watch failed: %s; relisting", error)

    async def _load(self) -> int:
        stored, revision = await self._store.load(PREFIX)
        for root in (*self._roots, *self._views):
            # The watch repeats changes between the two reads.
            stored += (await self._store.load(root))[0]
        for bucket in self._buckets.values():
            for deliver in bucket.watchers.every():
                deliver(None)
        self._buckets = {}
        self._expected.clear()
        self.revision = self._complete_from = revision
        for item in stored:
            self._take(item)
        for notify in self.on_change.values():
            notify()
        self._waiting.reached(self.revision)
        self.loaded.set()
        return revision

    def _take(self, item: Stored) -> None:
        if view := self._view_of(item.key):
            name, value = self._converted(view, item.key, item.value)
            if value is not None:
                self.bucket(view.prefix).entries[name] = Entry(name, value, item.revision)
        elif self._is_readable(item.key, item.value):
            directory, key = self._split(item.key)
            self.bucket(directory).entries[key] = Entry(key, item.value, item.revision)

    def _view_of(self, key: bytes) -> StorageView | None:
        for prefix, view in self._views.items():
            if key.startswith(prefix):
                return view
        return None

    def _converted(
        self, view: StorageView, key: bytes, value: bytes | None
    ) -> tuple[str, bytes | None]:
        """Return the name and the encoded object of a record; None if it has no object."""
        path = key.decode("utf-8", "replace")
        name = view.name_of(path)
        if not name or value is None:
            return name, None
        record = decode(value)
        obj = None if record is None else view.convert(path, record)
        if obj is None:
            self._log.warning("skipping %s: the value is invalid for %s", path, view.plural)
            return name, None
        return name, dump_json(obj)

    def _is_readable(self, key: bytes, value: bytes) -> bool:
        """False for a value that is no Kubernetes object, as other programs may write below a root.

        Below ``/registry/`` only this server writes, so values there are not checked.
        """
        if not key.startswith(self._roots) or decode(value) is not None:
            return True
        self._log.warning("skipping %s: the value is not an object", key.decode("utf-8", "replace"))
        return False

    async def _follow(self, start_revision: int) -> None:
        prefixes = (PREFIX, *self._roots, *self._views)
        first, end = min(prefixes), prefix_end(max(prefixes))
        async with self._store.watch(first, end, start_revision) as batches:
            async for changes, revision in batches:
                for change in changes:
                    if change.key.startswith((PREFIX, *self._roots)):
                        self._apply(change)
                    elif view := self._view_of(change.key):
                        self._apply_to_view(view, change)
                self.revision = max(self.revision, revision)
                self._waiting.reached(self.revision)

    def _apply(self, change: StoreEvent) -> None:
        self.revision = max(self.revision, change.revision)
        directory, key = self._split(change.key)
        bucket = self.bucket(directory)
        if change.value is None or not self._is_readable(change.key, change.value):
            event = bucket.drop(key, change.revision)
        else:
            entry = self._own(change, change.value) or Entry(key, change.value, change.revision)
            event = bucket.put(entry)
        if event is not None and change.key.startswith(self._roots):
            self.on_root_event(directory, event)
        # Heartbeats reuse the memory that they free, so they are no reason to trim.
        self._events += not directory.endswith("/leases")
        self._settle_later()
        notify = self.on_change.get(directory)
        if notify is not None:
            notify()

    def _apply_to_view(self, view: StorageView, change: StoreEvent) -> None:
        self.revision = max(self.revision, change.revision)
        name, value = self._converted(view, change.key, change.value)
        if value is None:
            self.bucket(view.prefix).drop(name, change.revision)
        else:
            self.bucket(view.prefix).put(Entry(name, value, change.revision))
        self._settle_later()

    def _settle_later(self) -> None:
        if self._settling is None:
            self._settling = asyncio.get_running_loop().call_later(DECODED_S, self._settle)

    def _own(self, change: StoreEvent, value: bytes) -> Entry | None:
        """Return the entry of this server's own write, which needs no decoding; otherwise None."""
        expected = self._expected.pop((change.key, change.revision), None)
        if expected is not None or (begun := self._begun.get(change.key)) is None:
            return expected
        return self._decoded(change.key, *begun, change.revision) if begun[0] == value else None

    def _decoded(self, key: bytes, value: bytes, obj: Object, revision: int) -> Entry:
        metadata = {**obj["metadata"], "resourceVersion": str(revision)}
        return Entry(self._split(key)[1], value, revision, {**obj, "metadata": metadata})

    def _settle(self) -> None:
        """Free what watchers needed of the last events, and end when there are no new ones."""
        self._settling = None
        left = [bucket.settle() for bucket in self._buckets.values()]
        if any(left):
            self._settle_later()
        elif self._events >= EVENTS_BEFORE_TRIM:
            self._events = 0
            trim()

    def _split(self, key: bytes) -> tuple[str, str]:
        """(directory, ``ns/name`` or ``name``) of a key."""
        for root in self._roots:
            if key.startswith(root):
                plural, _, rest = key[len(root) :].decode("utf-8", "replace").partition("/")
                return root.decode() + plural, rest
        return _registry_split(key)

    def directories(self) -> list[str]:
        """Return the directories that have a bucket."""
        return [*self._buckets]

    def bucket(self, directory: str) -> Bucket:
        """The bucket of a directory, made when first asked for."""
        found = self._buckets.get(directory)
        if found is None:
            found = self._buckets[directory] = Bucket(self._complete_from)
        return found

    def snapshot(self, directory: str) -> tuple[Entry, ...]:
        """Return the current entries of a directory; safe to call from a thread."""
        found = self._buckets.get(directory)
        return () if found is None else tuple(found.entries.values())

    def wrote(self, revision: int) -> None:
        """Note a write of this server at ``revision``, which later reads must see."""
        self._written = max(self._written, revision)

    async def write(
        self, key: bytes, value: bytes, obj: Object, writing: Awaitable[Written]
    ) -> Written:
        """Wait for a write of this server, whose object then need not be decoded.

        ``obj`` has no resourceVersion.  It is shared from now on, and must not be changed.
        """
        begun = self._begun[key] = (value, obj)
        try:
            written = await writing
        finally:
            if self._begun.get(key) is begun:  # else another write has begun meanwhile
                del self._begun[key]
        if written.done and written.revision > self.revision:
            self._expected[key, written.revision] = self._decoded(key, value, obj, written.revision)
        return written

    def written(self, key: bytes, revision: int) -> Entry | None:
        """Return the entry written at a revision, even ahead of the watch; None if superseded."""
        directory, name = self._split(key)
        entry = self._expected.get((key, revision)) or self.bucket(directory).entries.get(name)
        return entry if entry is not None and entry.revision == revision else None

    async def fresh(self) -> None:
        """Wait until the cache holds this server's own latest write."""
        if self.revision < self._written:
            await self.reach(self._written)

    async def reach(self, revision: int) -> None:
        """Wait for a revision; StatusError 504 if it does not come in time."""
        if self.revision >= revision:
            return
        if not await self._waiting.wait(revision):
            if revision <= self._written:
                raise unavailable("the etcd watch is lagging; try again")
            raise too_large_revision(revision, self.revision)

    def subscribe(
        self, bucket: Bucket, deliver: Deliver, selection: Selection | None = None
    ) -> int:
        """Call ``deliver`` with each event of a bucket that may concern the selection.

        It gets None when history is lost or at the end.
        """
        self._next_watcher += 1
        bucket.watchers.add(self._next_watcher, deliver, selection)
        return self._next_watcher

    def close_watches(self) -> None:
        """Let every watch end now: the server waits for its requests before it ends."""
        self.is_closing = True
        if self._settling is not None:
            self._settling.cancel()
        for bucket in self._buckets.values():
            for deliver in bucket.watchers.every():
                deliver(None)


def _registry_split(key: bytes) -> tuple[str, str]:
    """(directory, ``ns/name`` or ``name``) of ``/registry/<directory>/…``."""
    directory, _, rest = key[len(PREFIX) :].decode("utf-8", "replace").partition("/")
    if directory == "services":
        # The one directory with two below it: services/specs and services/endpoints.
        part, _, rest = rest.partition("/")
        directory = f"{directory}/{part}"
    return directory, rest


def object_key(directory: str, namespace: str, name: str) -> bytes:
    """The etcd key of an object."""
    path = f"{namespace}/{name}" if namespace else name
    prefix = b"" if directory.startswith("/") else PREFIX
    return prefix + f"{directory}/{path}".encode()
