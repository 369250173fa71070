"""Deletes the contents of terminating namespaces, then removes their finalizer."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.controllers.namespace.core import (
    grace_left_s,
    needs_grace,
    released,
    waits_to_be_emptied,
)
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import is_deleting, uid_of
from podwire.emulator.kube.client.resource import NAMESPACES, PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

# How often to check a namespace whose objects have finalizers or a grace period, unless an event
# comes first.
RECHECK_S = 1.0
# Deletions of one namespace that run concurrently.
MAX_DELETIONS = 16


class NamespaceLoop:
    """One key is one namespace that is being deleted."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._kinds = context.kinds
        self._namespaces = context.informer(NAMESPACES)
        self._queue = context.queue(self._reconcile)
        self._namespaces.add_handler(self._on_namespace)
        context.informer(PODS).add_handler(self._on_pod)

    def _on_namespace(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is not None and is_deleting(new):
            self._queue.add(name_of(new))

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        """Recheck a terminating namespace when a pod is gone: most wait for their last pod."""
        if new is None and old is not None:
            namespace = self._namespaces.lister.get("", namespace_of(old))
            if namespace is not None and is_deleting(namespace):
                self._queue.add(name_of(namespace))

    async def _reconcile(self, name: str) -> float | None:
        namespace = self._namespaces.lister.get("", name)
        if namespace is None or not waits_to_be_emptied(namespace):
            return None
        left_s = grace_left_s(namespace, self._context.now())
        if left_s and await self._needs_grace(name):
            return min(left_s, RECHECK_S)
        try:
            # The informer may not know yet of a new namespace with the same name.
            namespace = await self._context.client.get(NAMESPACES, "", name)
            if waits_to_be_emptied(namespace):
                return await self._terminate(namespace)
        except ApiError as error:
            if not error.is_not_found:
                raise
        return None

    async def _needs_grace(self, namespace: str) -> bool:
        for resource in (each for each in self._kinds.all() if each.namespaced):
            if any(needs_grace(resource.plural, x) for x in await self._list(resource, namespace)):
                return True
        return False

    async def _list(self, resource: Resource, namespace: str) -> list[Object]:
        try:
            return (await self._context.client.list(resource, namespace)).items
        except ApiError as error:
            if error.status in (404, 405):
                return []
            raise

    async def _terminate(self, namespace: Object) -> float | None:
        remaining = 0
        for resource in self._kinds.all():
            if not resource.namespaced:
                continue
            remaining += await self._empty(resource, name_of(namespace))
        if remaining:
            return RECHECK_S
        await self._context.client.update(NAMESPACES, released(namespace), subresource="finalize")
        return None

    async def _empty(self, resource: Resource, namespace: str) -> int:
        """Delete everything of a kind; returns how much is still there."""
        listed = await self._list(resource, namespace)
        gate = asyncio.Semaphore(MAX_DELETIONS)
        async with asyncio.TaskGroup() as group:
            for obj in listed:
                if not is_deleting(obj):
                    group.create_task(self._delete(gate, resource, obj), name="namespace.delete")
        if not listed:
            return 0
        left = await self._context.client.list(resource, namespace)
        return len(left.items)

    async def _delete(self, gate: asyncio.Semaphore, resource: Resource, obj: Object) -> None:
        async with gate:
            try:
                await self._context.client.delete(
                    resource,
                    namespace_of(obj),
                    name_of(obj),
                    uid=uid_of(obj),
                    propagation_policy="Background",
                )
            except ApiUnreachableError:
                return  # the next list shows it
            except ApiError as error:
                if not error.is_not_found and not error.is_conflict:
                    self._context.log.warning(
                        "namespace %s: deleting %s %s: %s",
                        namespace_of(obj),
                        resource.qualified,
                        name_of(obj),
                        error,
                    )


CONTROLLER = ControllerRecord("namespace", NamespaceLoop, informers=(NAMESPACES, PODS), workers=4)
