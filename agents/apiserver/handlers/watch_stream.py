"""Serves a watch: selected events since a revision, as a stream of JSON lines."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, NamedTuple, Protocol

from podwire.agents.apiserver.config import (
    BOOKMARK_PERIOD_S,
    MAX_WATCH_BACKLOG,
    MIN_WATCH_S,
    WATCH_LIVENESS_S,
)
from podwire.agents.apiserver.protocol.streaming import stream
from podwire.agents.apiserver.storage.selection import in_parts
from podwire.emulator.base.ticks import next_tick
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import StatusError, expired

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from aiohttp import web

    from podwire.agents.apiserver.protocol.forms import Form
    from podwire.agents.apiserver.protocol.streaming import Write
    from podwire.agents.apiserver.storage.cache import Bucket
    from podwire.agents.apiserver.storage.entries import Entry, Event
    from podwire.agents.apiserver.storage.selection import Selection
    from podwire.agents.apiserver.storage.watchers import Deliver
    from podwire.emulator.kube.apimachinery.options import ListOptions

INITIAL_END = "k8s.io/initial-events-end"


class Source(Protocol):
    """What a watch needs of the ``Cache``; a machine's hub has the same for its copy."""

    is_closing: bool

    @property
    def revision(self) -> int: ...

    async def fresh(self) -> None: ...

    async def reach(self, revision: int) -> None: ...

    def bucket(self, directory: str) -> Bucket: ...

    def subscribe(self, bucket: Bucket, deliver: Deliver, selection: Selection) -> int: ...


class Watcher:
    """The queue between the cache and one client; ``lost`` ends the stream."""

    __slots__ = ("_matches", "lost", "queue", "wake")

    def __init__(self, matches: Callable[[Entry], bool]) -> None:
        self._matches = matches
        self.queue: deque[tuple[str, Event]] = deque()
        self.wake = asyncio.Event()
        self.lost = False

    def deliver(self, event: Event | None) -> None:
        """Take an event as this client sees it: a change may enter or leave the selection."""
        if self.lost:
            # After a lost event, send nothing more: the client would resume behind the gap.
            return
        if event is None or len(self.queue) >= MAX_WATCH_BACKLOG:
            self.lost = True
            self.wake.set()
            return
        had = event.before is not None and self._matches(event.before)
        has = event.after is not None and self._matches(event.after)
        if has:
            self.queue.append(("MODIFIED" if had else "ADDED", event))
        elif had:
            self.queue.append(("DELETED", event))
        else:
            return
        self.wake.set()


class Watch(NamedTuple):
    """What a client watches, how it wants the events, and for how long."""

    options: ListOptions
    selection: Selection
    form: Form
    timeout_s: float

    @classmethod
    def of(
        cls, options: ListOptions, selection: Selection, form: Form, rng: random.Random
    ) -> Watch:
        """Create a watch; the default timeout is random, so that clients reconnect out of step."""
        timeout_s = options.timeout_seconds or MIN_WATCH_S * (1 + rng.random())
        return cls(options, selection, form, timeout_s)


async def serve(request: web.BaseRequest, cache: Source, watch: Watch) -> web.StreamResponse:
    """Serve a watch until its timeout, the client disconnects, events were lost, or the end."""
    options, selection, form, _ = watch
    matches = selection.matches
    watcher = Watcher(matches)
    if options.revision:
        await cache.reach(options.revision)
    else:
        await cache.fresh()
    # A reload of the cache makes new buckets, so this one is looked up after the waiting.
    bucket = cache.bucket(selection.resource.directory)
    too_old: StatusError | None = None
    existing: list[Entry] = []
    revision = cache.revision
    # From here to subscribe nothing awaits, so no event falls between.
    if options.wants_initial_events:
        existing = bucket.snapshot()
    elif options.revision:
        try:
            for event in bucket.since(options.revision):
                watcher.deliver(event)
        except StatusError as error:
            too_old = error
    number = cache.subscribe(bucket, watcher.deliver, selection)

    async def produce(write: Write) -> None:
        if too_old is not None:
            await write(_error_line(too_old))
            return
        try:
            await show(write)
        except StatusError as error:  # of a webhook that converts
            await write(_error_line(error))

    async def show(write: Write) -> None:
        async for part in in_parts(existing):
            await form.prepare(part)
            if added := b"".join(form.added(entry) for entry in part if matches(entry)):
                await write(added)
        if options.wants_initial_events and options.allow_watch_bookmarks:
            await write(form.bookmark(revision, {INITIAL_END: "true"}))
        await _pump(request, write, watcher, cache, watch)

    try:
        return await stream(request, form.content_type, produce)
    finally:
        bucket.watchers.remove(number)


async def _pump(
    request: web.BaseRequest,
    write: Write,
    watcher: Watcher,
    cache: Source,
    watch: Watch,
) -> None:
    form, has_bookmarks = watch.form, watch.options.allow_watch_bookmarks
    loop = asyncio.get_running_loop()
    deadline = loop.time() + watch.timeout_s
    bookmark_at = next_tick(loop.time(), BOOKMARK_PERIOD_S) if has_bookmarks else deadline
    check_at = 0.0
    # One timer outlasts many events: a timeout around each wait would cost as much as an event.
    timer: asyncio.TimerHandle | None = None
    try:
        while True:
            watcher.wake.clear()
            while watcher.queue:
                events = tuple(watcher.queue)
                watcher.queue.clear()
                await form.prepare(event.shown(kind) for kind, event in events)
                await write(b"".join(form.line(kind, event) for kind, event in events))
            if cache.is_closing:
                return
            if watcher.lost:
                await write(_error_line(expired("the watch fell behind; list again")))
                return
            now = loop.time()
            if now >= check_at:
                if request.transport is None:
                    return
                # One at the end, too: the next watch begins there.
                if has_bookmarks and now >= min(bookmark_at, deadline):
                    bookmark_at = next_tick(now, BOOKMARK_PERIOD_S)
                    await write(form.bookmark(cache.revision, None))
                if now >= deadline:
                    return
                check_at = min(deadline, bookmark_at, next_tick(now, WATCH_LIVENESS_S))
                timer = loop.call_at(check_at, watcher.wake.set)
            await watcher.wake.wait()
    finally:
        if timer is not None:
            timer.cancel()


def _error_line(error: StatusError) -> bytes:
    return dump_json({"type": "ERROR", "object": error.to_status()}) + b"\n"
