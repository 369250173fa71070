"""The reflector: lists a collection, then watches it, and delivers a stream of changes.

The watch is parsed and passed on through a bounded queue, so a slow consumer does not delay reading
until the queue is full; then TCP's flow control slows the server down.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.backoff import Backoff, BackoffPolicy, Jitter
from podwire.emulator.base.notices import level_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import is_other_history

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.responses import WatchEvent
    from podwire.emulator.kube.client.rest import RestClient

# Batches (one socket read each) between the watch's reader and the store.
MAX_PENDING_BATCHES = 256
# Watches are renewed after a random time between this and twice this, so that not all agents of a
# cluster do it together; as in client-go, 5 to 10 minutes.
MIN_WATCH_S = 300
# A watch that ends sooner than this without an event counts as a failure, with backoff.
SHORT_WATCH_S = 1.0
# client-go's reflectors wait 0.8 s, doubling to 30 s, with the same jitter.  On one machine a
# server restarts much faster, so delays are shorter here.
API_BACKOFF: Final = BackoffPolicy(0.05, 5.0, jitter=Jitter(least=1.0, spread=1.0))


class Replace(NamedTuple):
    """The whole collection, from a list."""

    items: list[Object]
    # Whether etcd's data was replaced since the last list, so that earlier versions are void.
    is_new_history: bool = False


class Changes(NamedTuple):
    """Later changes, in order, without bookmarks."""

    events: list[WatchEvent]


class Reflector:
    """Feeds ``queue``: ``Replace`` first, ``Changes`` after, ``Replace`` again after a 410."""

    def __init__(
        self,
        client: RestClient,
        resource: Resource,
        *,
        namespace: str = "",
        label_selector: str = "",
        field_selector: str = "",
        log: logging.Logger | None = None,
        backoff: BackoffPolicy | None = None,
    ) -> None:
        self._client = client
        self._resource = resource
        self._namespace = namespace
        self._label_selector = label_selector
        self._field_selector = field_selector
        self._log = log or logging.getLogger("podwire.kubeclient")
        self._backoff = Backoff(backoff or API_BACKOFF, client.rng)
        self.queue: asyncio.Queue[Replace | Changes] = asyncio.Queue(MAX_PENDING_BATCHES)
        self.resource_version = ""
        """The newest revision seen: of the list, of an event, or of a bookmark."""
        self.relists = 0
        """Lists made so far, the first included."""
        self._failing = False
        # ``RestClient.replacements`` at the last list.
        self._replacements = 0

    @property
    def _is_outdated(self) -> bool:
        """Whether the component has noticed a replacement of etcd's data since the last list.

        An API server that has started after it cannot know, and may accept an earlier version.
        """
        return self._replacements != self._client.replacements

    async def run(self) -> None:
        """List and watch until cancelled; failures are logged and retried."""
        listed = False
        while True:
            try:
                if not listed or self._is_outdated:
                    await self._list()
                    listed = True
                if await self._watch():
                    self._backoff.reset()
                    continue
            except ApiError as error:
                if listed and (error.is_expired or error.is_version_too_large):
                    self._log.debug("watch of %s: %s; relisting", self._resource.qualified, error)
                    listed = False
                else:
                    self._report(error)
            except ApiUnreachableError as error:
                self._report(error)
            await asyncio.sleep(self._backoff.next_delay_s())

    def _report(self, error: ApiError | ApiUnreachableError) -> None:
        # Log the first failure and the recovery; the attempts between only at level DEBUG.
        level = logging.DEBUG if self._failing else level_of(error)
        self._failing = self._failing or level > logging.DEBUG
        self._log.log(
            level, "list/watch of %s failed, retrying: %s", self._resource.qualified, error
        )

    async def _list(self) -> None:
        replacements, is_outdated = self._client.replacements, self._is_outdated
        listed = await self._client.list(
            self._resource,
            self._namespace,
            label_selector=self._label_selector,
            field_selector=self._field_selector,
        )
        self.relists += 1
        is_new_history = self.relists > 1 and (
            is_outdated or is_other_history(self.resource_version, listed.resource_version)
        )
        self._replacements = replacements
        self.resource_version = listed.resource_version
        await self.queue.put(Replace(listed.items, is_new_history))

    async def _watch(self) -> bool:
        """Watch until the stream ends; returns False if that counts as a failure."""
        loop = asyncio.get_running_loop()
        started = loop.time()
        seen = False
        async with self._client.watch(
            self._resource,
            self._namespace,
            resource_version=self.resource_version,
            timeout_s=int(MIN_WATCH_S * (1 + self._client.rng.random())),
            label_selector=self._label_selector,
            field_selector=self._field_selector,
        ) as batches:
            self._backoff.reset()
            if self._failing:
                self._failing = False
                self._log.info("watch of %s recovered", self._resource.qualified)
            async for batch in batches:
                if self._is_outdated:
                    return True
                seen = True
                changes = [event for event in batch if event.type != "BOOKMARK"]
                if changes:
                    await self.queue.put(Changes(changes))
                last = batch[-1].object.get("metadata") or {}
                self.resource_version = last.get("resourceVersion") or self.resource_version
        return seen or loop.time() - started >= SHORT_WATCH_S
