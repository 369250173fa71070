"""The hub's copy of the objects that its nodes read, in the API server's own data structures."""

from __future__ import annotations

import contextlib
import itertools
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.storage.cache import Bucket
from podwire.agents.apiserver.storage.entries import Entry
from podwire.emulator.kube.client.hub_frames import Feed, Message

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.apiserver.storage.selection import Selection
    from podwire.agents.apiserver.storage.watchers import Deliver

# A feed ends after this many sweeps without a reader.  Until then, a watch can follow its list, or
# resume after a short cut.
IDLE_SWEEPS: Final = 12


def feed_of(selection: Selection) -> Feed:
    """Return the narrowest feed that has all selected objects; nodes with the same one share it."""
    directory = selection.resource.directory
    for term in selection.fields.terms:
        if term.equal:
            return Feed(directory, term.field, term.value)
    if selection.prefix:
        return Feed(directory, "metadata.namespace", selection.prefix.removesuffix("/"))
    return Feed(directory)


class Replica:
    """The feeds of one connection to the API server, all complete up to ``revision``."""

    def __init__(self) -> None:
        self.revision = 0
        self.buckets: dict[Feed, Bucket] = {}
        self._readers: Counter[Feed] = Counter()
        self._idle: Counter[Feed] = Counter()

    def apply(self, message: int, feed: Feed, *arguments: Any) -> None:
        """Apply a message of the server.  Those for a feed that was just dropped are ignored."""
        if message == Message.LOAD:
            since, entries = arguments
            loaded = self.buckets[feed] = Bucket(since)
            loaded.entries = {each[0]: Entry(*each) for each in entries}
        elif (bucket := self.buckets.get(feed)) is None:
            return
        elif message == Message.LOST:
            del self.buckets[feed], self._idle[feed]
            for deliver in bucket.watchers.every():
                deliver(None)
        else:
            key, value, revision = arguments
            if value is None:
                bucket.drop(key, revision)
            else:
                bucket.put(Entry(key, value, revision))

    @contextlib.contextmanager
    def reading(self, feed: Feed) -> Iterator[None]:
        """Keep a feed during the block."""
        self._readers[feed] += 1
        del self._idle[feed]
        try:
            yield
        finally:
            self._readers[feed] -= 1
            if not self._readers[feed]:
                del self._readers[feed]

    def sweep(self) -> list[Feed]:
        """Free old events, and drop and return the feeds without a reader."""
        for bucket in self.buckets.values():
            bucket.settle()
        self._idle.update(feed for feed in self.buckets if feed not in self._readers)
        unused = [feed for feed, sweeps in self._idle.items() if sweeps >= IDLE_SWEEPS]
        for feed in unused:
            del self.buckets[feed], self._idle[feed]
        return unused


class FeedSource:
    """One feed as the source of a watch.  The server's reply to ``READ`` has done the waiting."""

    _numbers = itertools.count()
    is_closing = False

    def __init__(self, replica: Replica, feed: Feed) -> None:
        self._replica = replica
        self._bucket = replica.buckets[feed]

    @property
    def revision(self) -> int:
        return self._replica.revision

    async def fresh(self) -> None:
        """See the class."""

    async def reach(self, revision: int) -> None:
        """See the class."""

    def bucket(self, directory: str) -> Bucket:
        return self._bucket

    def subscribe(self, bucket: Bucket, deliver: Deliver, selection: Selection) -> int:
        number = next(self._numbers)
        bucket.watchers.add(number, deliver, selection)
        return number
