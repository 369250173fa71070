"""The recent events of one etcd watch, from which many clients are served at their own pace."""

from __future__ import annotations

import bisect
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.core.etcd_listing import field

if TYPE_CHECKING:
    from podwire.etcd.core.pb import rpc_pb2 as pb

# Events that are kept for slow and late clients: about those of 10,000 nodes that join.
MAX_HISTORY_BYTES: Final = 4 * 1024 * 1024
# A response ends with the revision that exceeds this size, as in the embedded etcd.
MAX_BATCH_BYTES: Final = 512 * 1024


class History:
    """Has every event that has arrived, from revision ``start`` on."""

    def __init__(self, start: int) -> None:
        self.start = start
        # Encoded fields of WatchResponse: the latest header (1), and the events (11).
        self._header = b""
        self._revisions: list[int] = []
        self._events: list[bytes] = []
        self._size = 0

    def add(self, response: pb.WatchResponse) -> None:
        """Record the next response, which contains whole revisions."""
        self._header = field(1, response.header.SerializeToString())
        for event in response.events:
            self._revisions.append(event.kv.mod_revision)
            self._events.append(field(11, event.SerializeToString()))
            self._size += len(self._events[-1])

    def batch(self, revision: int) -> tuple[bytes, int] | None:
        """An encoded WatchResponse from a revision on, and the revision at which to continue.

        Returns None if there is no such event yet.
        """
        first = bisect.bisect_left(self._revisions, revision)
        end = self._cut(first, MAX_BATCH_BYTES)
        if first == end:
            return None
        return b"".join((self._header, *self._events[first:end])), self._revisions[end - 1] + 1

    def trim(self) -> None:
        """Drop the oldest revisions if the limit is exceeded."""
        if self._size > MAX_HISTORY_BYTES:
            end = self._cut(0, self._size - MAX_HISTORY_BYTES // 2)
            self.start = self._revisions[end - 1] + 1
            self._size -= sum(map(len, self._events[:end]))
            del self._revisions[:end], self._events[:end]

    def _cut(self, index: int, size: int) -> int:
        """Return the index that ends the whole revisions from ``index`` on that fill ``size``."""
        while index < len(self._events) and size > 0:
            end = bisect.bisect_right(self._revisions, self._revisions[index], index)
            size -= sum(map(len, self._events[index:end]))
            index = end
        return index
