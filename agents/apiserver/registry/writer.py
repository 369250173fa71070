"""Writes admitted objects to etcd with optimistic concurrency, and runs the storage hooks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.storage.cache import object_key
from podwire.agents.apiserver.storage.store import Stored
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.convert import from_storage, to_storage
from podwire.emulator.kube.apimachinery.objects import dump_json, name_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Sequence

    from podwire.agents.apiserver.protocol.call import RequestInfo
    from podwire.agents.apiserver.registry.hooks import Hooks, HookTable
    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.agents.apiserver.storage.lister import Lister
    from podwire.agents.apiserver.storage.store import Store, Written
    from podwire.agents.apiserver.storage.worker_pool import WorkerPool
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType


class Writer:
    """Stores objects without validating them.  ``size`` is an estimate of an object's bytes."""

    def __init__(self, lister: Lister, store: Store, hooks: HookTable, workers: WorkerPool) -> None:
        self._lister = lister
        self._cache = lister.cache
        self._store = store
        self._hooks = hooks
        self._workers = workers

    async def create(
        self,
        resource: ResourceType,
        namespace: str,
        obj: Object,
        *,
        dry_run: bool,
        size: int,
        request_info: RequestInfo | None,
    ) -> Object:
        """Store a new object and return it in the client's version; raises StatusError 409."""
        name, hooks = name_of(obj), self._hooks.of(resource)
        stored = to_storage(resource, obj)
        allocation = hooks.reserve(
            stored, None, request_info.warnings if dry_run and request_info else None
        )
        kept = False
        try:
            if self._lister.peek(resource, namespace, name) is not None:
                raise errors.already_exists(resource.plural, resource.group, name)
            if dry_run:
                return from_storage(resource, stored)
            key = _key(resource, namespace, name)
            value = await self._workers.run_if_large(size, lambda: dump_json(stored))
            writing = self._insert(hooks, key, value, stored, resource.strategy.ttl_s)
            written = await self._commit(resource, key, value, stored, writing)
            if not written.done:
                if written.current is not None:  # later reads must see it
                    self._cache.wrote(written.current.revision)
                raise errors.already_exists(resource.plural, resource.group, name)
            kept = True
        finally:
            if allocation is not None:
                (allocation.keep if kept else allocation.undo)()
        stored["metadata"]["resourceVersion"] = str(written.revision)
        return from_storage(resource, stored)

    async def replace(
        self,
        resource: ResourceType,
        namespace: str,
        new: Object,
        old: Object,
        *,
        dry_run: bool = False,
        size: int = 0,
        request_info: RequestInfo | None = None,
    ) -> Object | None:
        """Replace ``old`` and return the result, or None if ``old`` is out of date."""
        name, hooks = name_of(old), self._hooks.of(resource)
        revision = int(old["metadata"]["resourceVersion"])
        stored = to_storage(resource, new)
        allocation = hooks.reserve(
            stored, old, request_info.warnings if dry_run and request_info else None
        )
        kept = False
        try:
            if dry_run:
                return from_storage(resource, stored)
            metadata = {k: v for k, v in stored["metadata"].items() if k != "resourceVersion"}
            document = {**stored, "metadata": metadata}
            key = _key(resource, namespace, name)
            value = await self._workers.run_if_large(size, lambda: dump_json(document))
            writing = self._store.replace(key, value, revision, resource.strategy.ttl_s)
            written = await self._commit(resource, key, value, document, writing)
            if not written.done:
                self._catch_up(resource, name, written.current)
                return None
            kept = True
        finally:
            if allocation is not None:
                (allocation.keep if kept else allocation.undo)()
        await hooks.after_update(old, stored)
        stored["metadata"]["resourceVersion"] = str(written.revision)
        return from_storage(resource, stored)

    async def replace_all(
        self, resource: ResourceType, namespace: str, changes: Sequence[tuple[Object, Object]]
    ) -> bool:
        """Store (new, old) pairs of a kind without hooks; none of them if one is out of date."""
        items = []
        for new, old in changes:
            stored = to_storage(resource, new)
            metadata = {k: v for k, v in stored["metadata"].items() if k != "resourceVersion"}
            value = dump_json({**stored, "metadata": metadata})
            revision = int(old["metadata"]["resourceVersion"])
            items.append(Stored(_key(resource, namespace, name_of(old)), value, revision))
        written = await self._store.replace_all(items)
        if written.done:
            self._cache.wrote(written.revision)
        return written.done

    async def remove(self, resource: ResourceType, namespace: str, old: Object) -> int:
        """Remove ``old`` and return the revision of that; 0 if it is out of date."""
        name, revision = name_of(old), int(old["metadata"]["resourceVersion"])
        written = await self._store.remove(_key(resource, namespace, name), revision)
        if not written.done:
            self._catch_up(resource, name, written.current)
            return 0
        self._cache.wrote(written.revision)
        await self._hooks.of(resource).after_remove(old)
        return written.revision

    def written(self, resource: ResourceType, obj: Object) -> Entry | None:
        """Return the cache entry of an object that was just written, if the cache kept it."""
        metadata = obj["metadata"]
        revision = int(metadata.get("resourceVersion") or 0)
        if not (resource.strategy.caches_writes and revision):
            return None
        key = _key(resource, metadata.get("namespace", ""), name_of(obj))
        entry = self._cache.written(key, revision)
        # The result of a dry run has the revision of the unchanged object.
        return entry if entry is not None and entry.is_known_as(obj) else None

    async def _insert(
        self, hooks: Hooks, key: bytes, value: bytes, obj: Object, ttl_s: int
    ) -> Written:
        written = await hooks.create_together(key, value, obj)
        return written or await self._store.create(key, value, ttl_s)

    async def _commit(
        self,
        resource: ResourceType,
        key: bytes,
        value: bytes,
        document: Object,
        writing: Awaitable[Written],
    ) -> Written:
        """Wait for the write of a document, which has no resourceVersion yet."""
        if resource.strategy.caches_writes:
            writing = self._cache.write(key, value, document, writing)
        written = await writing
        if written.done:
            self._cache.wrote(written.revision)
        return written

    def _catch_up(self, resource: ResourceType, name: str, current: Stored | None) -> None:
        """After a conflict, make later reads wait for the version that etcd returned.

        For a deleted object, the revision of the deletion is unknown.  etcd's newest revision may
        belong to a key that this server does not watch, so reads would wait for it in vain.
        """
        if current is None:
            raise errors.not_found(resource.plural, resource.group, name)
        self._cache.wrote(current.revision)


def _key(resource: ResourceType, namespace: str, name: str) -> bytes:
    if resource.alias is not None:
        name = resource.alias.stored_name(namespace, name)
    return object_key(resource.directory, namespace if resource.namespaced else "", name)
