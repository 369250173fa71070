"""Copies objects of the real API server into the watch cache, where the built-in code reads them.

A request lists what it needs when it arrives.  Unlike a watch, that costs an idle cluster nothing,
and a request sees every write that was completed before it, such as that of its new namespace.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections import defaultdict
from typing import TYPE_CHECKING

from podwire.agents.apiserver.storage.entries import Entry
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.apimachinery.status import unavailable
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import Resource

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType
    from podwire.emulator.kube.client.rest import RestClient


class Copies:
    """The copies that the current requests use."""

    def __init__(self, client: RestClient, cache: Cache) -> None:
        self._client = client
        self._cache = cache
        # By directory and key.
        self._entries: dict[str, dict[str, Entry]] = {}
        # One list of a directory at a time, so that an older one cannot replace a newer one.
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._requests = 0

    @contextlib.contextmanager
    def kept(self) -> Iterator[None]:
        """Keep the copies while a request is served; the last request to finish drops them."""
        self._requests += 1
        try:
            yield
        finally:
            self._requests -= 1
            if not self._requests:
                for directory in self._entries:
                    self._store(directory, {})

    async def fetch(
        self,
        resource: ResourceType,
        namespace: str = "",
        name: str = "",
        *,
        wanted: Callable[[Object], bool] = lambda obj: True,
    ) -> list[Object]:
        """Copy and return a resource's objects, or only those of a namespace or name.

        Raises StatusError 503.
        """
        directory = resource.directory
        async with self._locks[directory]:
            found = [obj for obj in await self.read(resource, namespace, name) if wanted(obj)]
            entries = {
                key: entry
                for key, entry in self._entries.get(directory, {}).items()
                if not _is_selected(entry.obj, namespace, name)
            }
            self._store(directory, entries | {key_of(obj): entry_of(obj) for obj in found})
        return found

    async def read(
        self, resource: ResourceType | Resource, namespace: str = "", name: str = ""
    ) -> list[Object]:
        """Return the objects without copying them; none if their kind is not served."""
        remote = Resource(
            resource.group, resource.version, resource.plural, resource.kind, resource.namespaced
        )
        try:
            if name and (namespace or not resource.namespaced):
                return [await self._client.get(remote, namespace, name)]
            return (await self._client.list(remote, namespace)).items
        except (ApiError, ApiUnreachableError) as error:
            if isinstance(error, ApiError) and error.is_not_found:
                return []
            raise unavailable(f"cannot read {remote.qualified}: {error}") from None

    def _store(self, directory: str, entries: dict[str, Entry]) -> None:
        self._entries[directory] = entries
        # The cache starts with empty buckets whenever it has lost its watch of etcd.
        self._cache.on_change[directory] = functools.partial(self._restore, directory)
        self._restore(directory)

    def _restore(self, directory: str) -> None:
        self._cache.bucket(directory).replace(self._entries[directory])


def entry_of(obj: Object) -> Entry:
    """Return a cache entry for an object of the real API server."""
    return Entry(key_of(obj), b"", int(obj["metadata"]["resourceVersion"]), obj)


def _is_selected(obj: Object, namespace: str, name: str) -> bool:
    return namespace in ("", namespace_of(obj)) and name in ("", name_of(obj))
