"""An in-process client of the API server, for the scheduler and the controllers.

Requests use the regular handlers, without connections, TLS or HTTP.  Lists and watches return the
shared objects of the watch cache, which callers must not modify.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, NamedTuple

from aiohttp import web

from podwire.agents.apiserver.handlers.watch_stream import Watcher
from podwire.agents.apiserver.protocol.request import Request
from podwire.agents.apiserver.storage.selection import Selection, select
from podwire.emulator.kube.apimachinery.convert import from_storage
from podwire.emulator.kube.apimachinery.options import ListOptions
from podwire.emulator.kube.apimachinery.status import StatusError, expired
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.responses import WatchEvent
from podwire.emulator.kube.client.rest import (
    LIST_PAGE,
    REQUEST_TIMEOUT_S,
    ObjectList,
    RawResponse,
    RestClient,
)

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping, Sequence

    from podwire.agents.apiserver.aggregation.services import Aggregation
    from podwire.agents.apiserver.server import ApiServer
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import WatchBatch


class _Served(NamedTuple):
    handler: ApiServer
    cache: Cache
    registry: Registry
    aggregation: Aggregation


class InsideAccess:
    """Given to ``run_apiserver``; its clients work once the server is ready."""

    def __init__(self) -> None:
        self._served: _Served | None = None

    def open(
        self, handler: ApiServer, cache: Cache, registry: Registry, aggregation: Aggregation
    ) -> None:
        """Called by the server."""
        self._served = _Served(handler, cache, registry, aggregation)

    def client(self, config: KubeConfig, **options: Any) -> RestClient:
        """A client with the arguments of ``RestClient``."""
        assert self._served is not None, "the API server is not ready"
        return _InsideClient(self._served, config, **options)

    def resources(self) -> tuple[ResourceType, ...]:
        """Return what the server serves, without a request; nothing before it is ready."""
        return () if self._served is None else self._served.registry.all()

    def names(self, resource: Resource, namespace: str) -> list[str]:
        """Return the names of a resource's cached objects, without a request or side effect."""
        if self._served is None:
            return []
        kind = self._served.registry.find(resource.group, resource.version, resource.plural)
        if kind is None or not kind.stored:
            return []
        keys = (entry.key.rpartition("/") for entry in self._served.cache.snapshot(kind.directory))
        return [name for place, _, name in keys if place == namespace or not kind.namespaced]


class _InsideClient(RestClient):
    def __init__(self, served: _Served, config: KubeConfig, **options: Any) -> None:
        super().__init__(config, **options)
        self._handler, self._cache, self._registry, self._aggregation = served
        self._headers = self._usual_headers()

    async def _once(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str] | None,
    ) -> RawResponse:
        if self._aggregation.owner_of(path.strip("/").split("/")) is not None:
            return await super()._once(method, path, params, data, headers)
        request = Request.in_memory(
            method, path, params, data or b"", {**self._headers, **(headers or {})}
        )
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                response = await self._handler.handle(request)
        except TimeoutError:
            raise ApiUnreachableError(f"{method} {path}: request timed out", sent=True) from None
        assert isinstance(response, web.Response)
        body = response.body
        assert body is None or isinstance(body, bytes)
        return RawResponse(response.status, response.headers, body or b"")

    def _selection(
        self, resource: Resource, namespace: str, label_selector: str, field_selector: str
    ) -> Selection:
        kind = self._registry.get(resource.group, resource.version, resource.plural)
        return Selection.parse(kind, namespace, "", ListOptions(label_selector, field_selector))

    async def list(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        label_selector: str = "",
        field_selector: str = "",
        resource_version: str = "",
        page: int = LIST_PAGE,
    ) -> ObjectList:
        """See RestClient; the list is always current, and is not paginated."""
        if self._aggregation.find(resource.group, resource.version) is not None:
            theirs = await super().list(
                resource,
                namespace,
                label_selector=label_selector,
                field_selector=field_selector,
                resource_version=resource_version,
                page=page,
            )
            return theirs._replace(items=[each for each in theirs.items if _has_metadata(each)])
        with _failures():
            selection = self._selection(resource, namespace, label_selector, field_selector)
            await self._cache.fresh()
            revision = self._cache.revision
            entries = self._cache.bucket(selection.resource.directory).snapshot()
            found = await select(entries, selection.matches)
            items = [_shown(selection.resource, entry) for entry in found]
            return ObjectList(items, str(revision))

    @contextlib.asynccontextmanager
    async def watch(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        resource_version: str,
        label_selector: str = "",
        field_selector: str = "",
        timeout_s: int = 300,
        bookmarks: bool = True,
    ) -> AsyncGenerator[AsyncIterator[WatchBatch]]:
        """See RestClient; the only bookmark comes at the end."""
        if self._aggregation.find(resource.group, resource.version) is not None:
            async with super().watch(
                resource,
                namespace,
                resource_version=resource_version,
                label_selector=label_selector,
                field_selector=field_selector,
                timeout_s=timeout_s,
                bookmarks=bookmarks,
            ) as batches:
                yield _with_metadata(batches)
            return
        with _failures():
            selection = self._selection(resource, namespace, label_selector, field_selector)
            watcher = Watcher(selection.matches)
            revision = int(resource_version or 0)
            await self._cache.reach(revision)
            bucket = self._cache.bucket(selection.resource.directory)
            # From here to subscribe nothing awaits, so no event falls between.
            for event in bucket.since(revision or self._cache.revision):
                watcher.deliver(event)
        known = [] if revision else [*filter(selection.matches, bucket.snapshot())]
        number = self._cache.subscribe(bucket, watcher.deliver, selection)
        ends_at = asyncio.get_running_loop().time() + timeout_s
        try:
            yield self._events(watcher, selection.resource, known, ends_at)
        finally:
            bucket.watchers.remove(number)

    async def _events(
        self, watcher: Watcher, resource: ResourceType, known: Sequence[Entry], ends_at: float
    ) -> AsyncGenerator[WatchBatch]:
        if known:
            with _failures():
                batch = [WatchEvent("ADDED", _shown(resource, entry)) for entry in known]
            yield batch
        loop = asyncio.get_running_loop()
        timer = loop.call_at(ends_at, watcher.wake.set)
        try:
            while True:
                watcher.wake.clear()
                if watcher.queue:
                    with _failures():
                        batch = [
                            WatchEvent(kind, _shown(resource, event.shown(kind)))
                            for kind, event in watcher.queue
                        ]
                    watcher.queue.clear()
                    yield batch
                    continue
                if self._cache.is_closing:
                    return
                if watcher.lost:
                    with _failures():
                        raise expired("the watch fell behind; list again")
                if loop.time() >= ends_at:
                    metadata = {"resourceVersion": str(self._cache.revision)}
                    yield [WatchEvent("BOOKMARK", {"metadata": metadata})]
                    return
                await watcher.wake.wait()
        finally:
            timer.cancel()


async def _with_metadata(batches: AsyncIterator[WatchBatch]) -> AsyncIterator[WatchBatch]:
    async for batch in batches:
        kept = [each for each in batch if each.type == "BOOKMARK" or _has_metadata(each.object)]
        if kept:
            yield kept


def _has_metadata(obj: Object) -> bool:
    """Return whether an extension server's object has the name and UID that controllers need."""
    metadata = obj.get("metadata")
    return isinstance(metadata, dict) and bool(metadata.get("name") and metadata.get("uid"))


def _shown(resource: ResourceType, entry: Entry) -> Object:
    if resource.prepare is not None:
        # Controllers look at the metadata only, which is the same in all versions.
        return {**entry.obj, "apiVersion": resource.group_version}
    return from_storage(resource, entry.obj)


@contextlib.contextmanager
def _failures() -> Iterator[None]:
    """Turn the server's errors into those of its clients."""
    try:
        yield
    except StatusError as error:
        raise ApiError(error.code, error.reason, str(error), error.details) from None
