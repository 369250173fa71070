"""Write hooks that tie the lifetime of custom resources to their CustomResourceDefinition."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.registry import crds
from podwire.agents.apiserver.registry.hooks import Hooks
from podwire.emulator.kube.apimachinery.kinds.apiextensions.customresourcedefinition import (
    KIND as CUSTOM_RESOURCE_DEFINITION,
)
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.apiserver.config import StorageRoot
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType


class DefinitionHooks(Hooks):
    """Deletes a definition's objects before the definition itself."""

    def __init__(self, objects: Objects, roots: Mapping[str, StorageRoot]) -> None:
        self._objects = objects
        self._roots = roots

    async def before_remove(self, old: Object) -> Object | None:
        """Delete the objects; the definition stays terminating while finalizers keep some."""
        for resource, key in self._instances(old):
            namespace, _, name = key.rpartition("/")
            try:
                await self._objects.delete(resource, namespace, name, DeleteOptions())
            except StatusError as error:
                if error.code != 404:
                    raise
        await self._objects.cache.fresh()
        return crds.terminating(old, self._objects.now()) if self._instances(old) else None

    async def finalize(self) -> None:
        """Finish deleting the terminating definitions that have no objects left."""
        await self._objects.cache.fresh()
        bucket = self._objects.bucket(CUSTOM_RESOURCE_DEFINITION)
        for key in list(bucket.order()):
            found = bucket.entries.get(key)
            if found is None or crds.CLEANUP not in items(found.obj, "metadata", "finalizers"):
                continue
            if found.obj["metadata"].get("deletionTimestamp") and not self._instances(found.obj):
                try:
                    await self._objects.modify(CUSTOM_RESOURCE_DEFINITION, "", key, crds.released)
                except StatusError as error:
                    if error.code != 404:  # another request has just finished it
                        raise

    def _instances(self, definition: Object) -> list[tuple[ResourceType, str]]:
        """Return every object of a custom resource, as (resource, key)."""
        return [
            (resource, key)
            for resource in crds.owned_resources(definition, self._roots)
            for key in self._objects.bucket(resource).order()
        ]


class CustomResourceHooks(Hooks):
    """The hooks of all custom resources."""

    def __init__(self, objects: Objects, definitions: DefinitionHooks) -> None:
        self._objects = objects
        self._definitions = definitions

    def check_create(self, resource: ResourceType) -> None:
        """Reject new objects of a terminating definition."""
        name = resource.original.group_resource
        definition = self._objects.peek(CUSTOM_RESOURCE_DEFINITION, "", name)
        if definition is not None and dig(definition, "metadata", "deletionTimestamp"):
            text = "create not allowed while custom resource definition is terminating"
            raise StatusError(405, "MethodNotAllowed", text)

    async def after_remove(self, old: Object) -> None:
        """Finish deleting the definition if this was its last object."""
        await self._definitions.finalize()
