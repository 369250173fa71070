"""Serves equal watches from one watch of etcd, and delivers their events in batches."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.core.etcd_history import History
from podwire.cluster.multihost.hub.etcd.reads import RANGE
from podwire.etcd.core import grpc
from podwire.etcd.core.errors import Code, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    from podwire.cluster.multihost.hub.etcd.connection import Call
    from podwire.etcd.client.channel import Channel

WATCH: Final = "/etcdserverpb.Watch/Watch"
# A change is delivered immediately, and those that follow it together after a pause.  Waking a
# node costs it about 2 ms, so the pause grows with the number of clients.  It doubles while changes
# continue, as they do while another machine starts its nodes.
FIRST_PAUSE_PER_CLIENT_S: Final = 0.01
MAX_PAUSE_PER_CLIENT_S: Final = 0.04
MAX_PAUSE_S: Final = 4.0
# A client that needs older events restarts the shared watch, if it is at most this many revisions
# behind.  Otherwise it gets a separate watch, so that the others do not wait for it.
MAX_REWIND: Final = 2000


class _Feed:
    """One watch of etcd."""

    def __init__(
        self, channel: Channel, tasks: asyncio.TaskGroup, request: pb.WatchCreateRequest, start: int
    ) -> None:
        self._channel, self._tasks, self._request = channel, tasks, request
        self.clients = 0
        # Why etcd has ended the watch.
        self.end: pb.WatchResponse | EtcdError | None = None
        self.changed = asyncio.Event()
        self._pause: asyncio.TimerHandle | None = None
        self._has_updates = False
        self._batches: dict[int, tuple[bytes, int] | None] = {}
        self._begin(start)

    def _begin(self, start: int) -> None:
        self.history = History(start)
        self._batches.clear()
        self._task = self._tasks.create_task(self._follow(start), name="hub.etcd.watch")

    def rewind(self, start: int) -> None:
        """Start again at an earlier revision; clients skip the events that they have."""
        self._task.cancel()
        self._begin(start)

    def close(self) -> None:
        self._task.cancel()
        if self._pause is not None:
            self._pause.cancel()

    def batch(self, revision: int) -> tuple[bytes, int] | None:
        """``History.batch``, framed once for all clients."""
        if revision not in self._batches:
            found = self.history.batch(revision)
            self._batches[revision] = found and (grpc.frame(found[0]), found[1])
        return self._batches[revision]

    async def _follow(self, start: int) -> None:
        request = pb.WatchRequest(create_request=self._request)
        request.create_request.start_revision = start
        stream = None
        try:
            stream = await self._channel.open(WATCH, leader=True)
            stream.send(request.SerializeToString())
            while (data := await stream.receive()) is not None:
                response = pb.WatchResponse.FromString(data)
                if response.canceled:
                    self.end = response
                    break
                if response.events:
                    self.history.trim()
                    self.history.add(response)
                    self._batches.clear()
                    self._has_updates = True
                    if self._pause is None:
                        self._announce()
            else:
                self.end = EtcdError(Code.UNAVAILABLE, "etcd ended the watch")
        except EtcdError as error:
            if stream is not None:
                self._channel.leave_if_leaderless(stream.connection, error)
            self.end = error
        finally:
            if stream is not None:
                stream.cancel()
        self.changed.set()

    def _announce(self, per_client_s: float = FIRST_PAUSE_PER_CLIENT_S) -> None:
        self._pause = None
        if self._has_updates:
            self._has_updates = False
            self.changed.set()
            self.changed = asyncio.Event()
            self._pause = asyncio.get_running_loop().call_later(
                min(self.clients * per_client_s, MAX_PAUSE_S),
                self._announce,
                min(2 * per_client_s, MAX_PAUSE_PER_CLIENT_S),
            )


class Watches:
    """The shared watches of one connection to etcd."""

    def __init__(self, channel: Channel, tasks: asyncio.TaskGroup) -> None:
        self._channel = channel
        self._tasks = tasks
        self._feeds: dict[bytes, _Feed] = {}

    async def serve(self, call: Call, message: bytes) -> bool:
        """Serve a call that has only this request; returns False if it needs a separate watch."""
        request = pb.WatchRequest.FromString(message).create_request
        start = request.start_revision
        is_special = request.progress_notify or request.fragment or request.watch_id
        if is_special or start < 0 or start == 1 or not request.key < request.range_end:
            return False
        # This finds etcd's current revision, and fails if the start is compacted or in the future.
        probe = pb.RangeRequest(key=request.key, count_only=True, revision=max(start - 1, 0))
        try:
            header = (await self._channel.call(RANGE, probe, pb.RangeResponse, read=True)).header
        except EtcdError:
            return False
        start = start or header.revision + 1
        request.start_revision = 0
        key = request.SerializeToString()
        feed = self._feeds.get(key)
        if feed is None or feed.end is not None:
            feed = self._feeds[key] = _Feed(self._channel, self._tasks, request, start)
        elif start < feed.history.start:
            if header.revision - start > MAX_REWIND:
                return False
            feed.rewind(start)
        feed.clients += 1
        try:
            await _send(call, pb.WatchResponse(header=header, created=True))
            await _deliver(call, feed, start)
        finally:
            feed.clients -= 1
            if not feed.clients:
                feed.close()
                if self._feeds.get(key) is feed:
                    del self._feeds[key]
        return True


async def _send(call: Call, response: pb.WatchResponse) -> None:
    await call.send(grpc.frame(response.SerializeToString()))


async def _deliver(call: Call, feed: _Feed, revision: int) -> None:
    """Send the events from a revision on.  After UNAVAILABLE, a client resumes where it was."""
    while True:
        if revision < feed.history.start:
            raise EtcdError(Code.UNAVAILABLE, "the watch has fallen behind the hub's history")
        if (batch := feed.batch(revision)) is not None:
            data, revision = batch
            await call.send(data)
        elif feed.end is None:
            await feed.changed.wait()
        elif isinstance(feed.end, EtcdError):
            raise EtcdError(feed.end.code, feed.end.message)
        elif 0 < feed.end.compact_revision <= revision:
            raise EtcdError(Code.UNAVAILABLE, "the hub's watch was compacted")
        else:
            await _send(call, feed.end)
            return
