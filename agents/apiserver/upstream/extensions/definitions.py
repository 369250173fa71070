"""Follows the real API server's CustomResourceDefinitions, which declare the aggregated kinds."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.apiserver.registry.crds import owned_resources
from podwire.agents.apiserver.upstream.extensions.copies import entry_of
from podwire.emulator.kube.apimachinery.kinds.apiextensions.customresourcedefinition import (
    KIND as CUSTOM_RESOURCE_DEFINITION,
)
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.resource import DEFINITIONS

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Mapping

    from podwire.agents.apiserver.assembly import Assembly
    from podwire.agents.apiserver.config import StorageRoot
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient


class FollowedDefinitions:
    """Keeps the registry in step with the definitions, and deletes the objects of deleted ones.

    The definitions of other groups are needed only for the parameters of admission policies.
    """

    def __init__(
        self,
        client: RestClient,
        parts: Assembly,
        roots: Mapping[str, StorageRoot],
        on_change: Callable[[], None],
        log: logging.Logger,
    ) -> None:
        self._parts = parts
        self._roots = roots
        self._on_change = on_change
        self._informer = Informer(client, DEFINITIONS, transform=self._reduced, log=log)
        self.synced = self._informer.synced
        self._cleanup = Controller("definitions", self._delete_objects, log=log)
        # By name, until their objects are deleted.
        self._deleted: dict[str, Object] = {}
        # The cache calls this whenever it has started again with empty buckets.
        on_load = parts.cache.on_change
        self._sync_registry = on_load[CUSTOM_RESOURCE_DEFINITION.directory]
        on_load[CUSTOM_RESOURCE_DEFINITION.directory] = self._sync

    async def run(self) -> None:
        """Run until cancelled."""
        self._informer.add_handler(self._note)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informer.run(), name="extensions.definitions")
            await self._cleanup.run()

    def _reduced(self, definition: Object) -> Object:
        """Drop the finalizers, which are the real API server's, and the schemas of other groups."""
        metadata = {key: definition["metadata"][key] for key in ("name", "uid", "resourceVersion")}
        spec = definition["spec"]
        if spec["group"] not in self._roots:
            kept = ("name", "served", "storage")
            versions = [{key: each[key] for key in kept} for each in spec["versions"]]
            spec = {**spec, "versions": versions, "conversion": {"strategy": "None"}}
        return {"metadata": metadata, "spec": spec}

    def _note(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None and old is not None and old["spec"]["group"] in self._roots:
            self._deleted[name_of(old)] = old
            self._cleanup.queue.add(name_of(old))
        self._sync()

    def _sync(self) -> None:
        entries = {name_of(each): entry_of(each) for each in self._informer.lister.list()}
        self._parts.objects.bucket(CUSTOM_RESOURCE_DEFINITION).replace(entries)
        self._sync_registry()
        self._on_change()

    async def _delete_objects(self, name: str) -> None:
        """Delete a deleted definition's objects, but none that was written after its deletion."""
        definition, objects = self._deleted.get(name), self._parts.objects
        if definition is None:
            return
        # Both servers use one etcd, so their revisions are comparable.
        deleted_at = int(definition["metadata"]["resourceVersion"])
        await objects.cache.fresh()
        for resource in owned_resources(definition, self._roots):
            for entry in objects.bucket(resource).snapshot():
                if entry.revision > deleted_at:
                    continue
                namespace, _, object_name = entry.key.rpartition("/")
                options = DeleteOptions(resource_version=str(entry.revision))
                try:
                    await objects.delete(resource, namespace, object_name, options)
                except StatusError as error:
                    if error.code not in (404, 409):
                        raise
        if self._deleted.get(name) is definition:
            del self._deleted[name]
