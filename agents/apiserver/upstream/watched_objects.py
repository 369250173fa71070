"""The egress proxy's copy of the cluster's nodes, pods, Services and endpoints."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.informer import Informer, drop_managed_fields
from podwire.emulator.kube.client.resource import ENDPOINTS, NODES, PODS, SERVICES

if TYPE_CHECKING:
    import logging
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

# What routes.py and the informer read of a pod; the rest would be most of the proxy's memory.
_POD_FIELDS: Final = {
    "metadata": ("namespace", "name", "uid", "resourceVersion"),
    "spec": ("nodeName",),
    "status": ("phase", "podIP", "podIPs"),
}


class WatchedObjects:
    """The ``CoreObjects`` of agents/apiserver/proxy/routes.py, from watches of the API server."""

    def __init__(self, client: RestClient, log: logging.Logger) -> None:
        self._informers: dict[str, Informer] = {}
        self._changed = asyncio.Event()
        for resource in (NODES, PODS, SERVICES, ENDPOINTS):
            transform = _trim_pod if resource is PODS else drop_managed_fields
            informer = Informer(client, resource, log=log, transform=transform)
            informer.add_handler(lambda event, old, new: self._changed.set())
            self._informers[resource.plural] = informer

    async def run(self) -> None:
        """List and watch until cancelled."""
        async with asyncio.TaskGroup() as group:
            for plural, informer in self._informers.items():
                group.create_task(informer.run(), name=f"egress.{plural}")

    def peek(self, plural: str, namespace: str, name: str) -> Object | None:
        """Return an object, or None."""
        return self._informers[plural].lister.get(namespace, name)

    def all(self, plural: str) -> Iterable[Object]:
        """Return the objects of all namespaces."""
        return self._informers[plural].lister.list()

    async def until_synced(self) -> None:
        """Wait for the first list of each resource."""
        for informer in self._informers.values():
            await informer.synced.wait()

    async def until_changed(self) -> None:
        """Wait for the next change of any object."""
        self._changed.clear()
        await self._changed.wait()


def _trim_pod(pod: Object) -> Object:
    return {
        part: {name: dig(pod, part, name) for name in names} for part, names in _POD_FIELDS.items()
    }
