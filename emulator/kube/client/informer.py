"""Informers: an indexed local copy of a collection, with handlers for its changes.

A change costs its own object, once for each index and handler, however many objects there are.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.reflector import Changes, Reflector, Replace
from podwire.emulator.kube.client.store import Lister, Store

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.base.backoff import BackoffPolicy
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.kube.client.store import IndexFunction

    # event is ADDED (old None), MODIFIED, or DELETED (new None).
    Handler = Callable[[str, Object | None, Object | None], None]


def drop_managed_fields(obj: Object) -> Object:
    """Drop ``metadata.managedFields``, which agents do not use and which is half of an object."""
    if "managedFields" not in obj["metadata"]:
        return obj
    # The object may be shared with others.
    metadata = {key: value for key, value in obj["metadata"].items() if key != "managedFields"}
    return {**obj, "metadata": metadata}


class Informer:
    """Keeps ``lister`` in sync with the server's collection and calls handlers for each change.

    Handlers are plain functions, called in the order of the changes, after the store was updated;
    they should only add keys to a work queue.  ``synced`` is set once the handlers were called for
    the whole first list.
    """

    def __init__(
        self,
        client: RestClient,
        resource: Resource,
        *,
        namespace: str = "",
        label_selector: str = "",
        field_selector: str = "",
        log: logging.Logger | None = None,
        transform: Callable[[Object], Object] = drop_managed_fields,
        backoff: BackoffPolicy | None = None,
    ) -> None:
        """``transform`` is applied to each object before it is stored, to make it smaller."""
        self.resource = resource
        self.synced = asyncio.Event()
        self._store = Store()
        self.lister: Lister = self._store
        """The local copy."""
        self.on_new_history: Callable[[], None] = lambda: None
        """Called before the handlers get the first list after etcd's data was replaced."""
        self._handlers: list[Handler] = []
        self._transform = transform
        self._log = log or logging.getLogger("podwire.kubeclient")
        self.reflector = Reflector(
            client,
            resource,
            namespace=namespace,
            label_selector=label_selector,
            field_selector=field_selector,
            log=self._log,
            backoff=backoff,
        )

    def add_handler(self, handler: Handler) -> None:
        """Call ``handler(event, old, new)`` for each change from now on.

        Objects already known are replayed to it as ADDED immediately.
        """
        self._handlers.append(handler)
        for obj in self._store.list():
            handler("ADDED", None, obj)

    def remove_handler(self, handler: Handler) -> None:
        """Call it no more."""
        self._handlers.remove(handler)

    def add_index(self, name: str, function: IndexFunction) -> None:
        """Index objects by the values ``function`` gives, for ``lister.by_index``."""
        self._store.index_by(name, function)

    async def run(self) -> None:
        """List and watch for ever; returns only when cancelled."""
        async with asyncio.TaskGroup() as group:
            name = self.resource.plural
            group.create_task(self.reflector.run(), name=f"reflector.{name}")
            group.create_task(self._apply_all(), name=f"informer.{name}")

    async def _apply_all(self) -> None:
        queue = self.reflector.queue
        while True:
            batch = await queue.get()
            if isinstance(batch, Replace):
                self._replace(batch)
                self.synced.set()
            else:
                self._change(batch)

    def _replace(self, batch: Replace) -> None:
        if batch.is_new_history:
            self.on_new_history()
        listed = {key_of(obj): obj for obj in batch.items}
        for key in self._store.all_keys():
            if key not in listed:
                self._remove(key)
        for obj in listed.values():
            self._put(obj, trusts_version=not batch.is_new_history)

    def _change(self, batch: Changes) -> None:
        for kind, obj in batch.events:
            if kind == "DELETED":
                self._remove(key_of(obj))
            else:
                self._put(obj)

    def _put(self, obj: Object, *, trusts_version: bool = True) -> None:
        key, meta = key_of(obj), obj["metadata"]
        known = self._store.get_by_key(key)
        if known is not None:
            former, version = known["metadata"], meta.get("resourceVersion")
            if trusts_version and version and former.get("resourceVersion") == version:
                return
            if former.get("uid") != meta.get("uid"):
                # It was deleted and created again in between.
                self._remove(key)
        obj = self._transform(obj)
        old = self._store.put(obj)
        self._notify("ADDED" if old is None else "MODIFIED", old, obj)

    def _remove(self, key: str) -> None:
        old = self._store.remove(key)
        if old is not None:
            self._notify("DELETED", old, None)

    def _notify(self, event: str, old: Object | None, new: Object | None) -> None:
        for handler in self._handlers:
            handler(event, old, new)


def only_metadata(obj: Object) -> Object:
    """Keep only an object's identity and metadata."""
    meta = {k: v for k, v in obj["metadata"].items() if k not in ("managedFields", "annotations")}
    return {"apiVersion": obj.get("apiVersion"), "kind": obj.get("kind"), "metadata": meta}


class SharedInformers:
    """The informers of a process, one for each collection."""

    def __init__(self, client: RestClient, log: logging.Logger | None = None) -> None:
        self._client = client
        self._log = log
        self._informers: dict[tuple[Resource, str, str, str], Informer] = {}
        self._group: asyncio.TaskGroup | None = None
        self._tasks: dict[tuple[Resource, str, str, str], asyncio.Task[None]] = {}

    def informer(
        self,
        resource: Resource,
        *,
        namespace: str = "",
        label_selector: str = "",
        field_selector: str = "",
        metadata_only: bool = False,
    ) -> Informer:
        """The informer of a collection, created by the first call and run by ``run``.

        With ``metadata_only`` its objects may have only metadata.  As the first call decides,
        callers that need whole objects must come first.
        """
        key = (resource, namespace, label_selector, field_selector)
        if key not in self._informers:
            self._informers[key] = Informer(
                self._client,
                resource,
                namespace=namespace,
                label_selector=label_selector,
                field_selector=field_selector,
                log=self._log,
                transform=only_metadata if metadata_only else drop_managed_fields,
            )
            self._start(key)
        return self._informers[key]

    def drop(self, resource: Resource) -> None:
        """Stop the informers of a resource that is no longer served."""
        for key in [key for key in self._informers if key[0] == resource]:
            del self._informers[key]
            if (task := self._tasks.pop(key, None)) is not None:
                task.cancel()

    def _start(self, key: tuple[Resource, str, str, str]) -> None:
        if self._group is not None:
            name = f"informers.{key[0].plural}"
            self._tasks[key] = self._group.create_task(self._informers[key].run(), name=name)

    async def run(self) -> None:
        """Run all informers; returns only when cancelled."""
        async with asyncio.TaskGroup() as self._group:
            for key in self._informers:
                self._start(key)

    async def wait_synced(self) -> None:
        """Return when every informer has its first list."""
        for informer in [*self._informers.values()]:
            await informer.synced.wait()
