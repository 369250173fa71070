"""Maintains the objects that direct the real API server to the extensions."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.aggregation.core.groups import served_here
from podwire.agents.apiserver.config import alias_groups
from podwire.agents.apiserver.upstream.extensions.core import api_services, ownership, webhooks
from podwire.agents.apiserver.upstream.extensions.core.api_services import METRICS
from podwire.agents.apiserver.upstream.extensions.core.definitions import UNCONVERTED_PEERS
from podwire.emulator.kube.apimachinery.objects import is_true, name_of, namespace_of
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.meta import is_deleting, key_of
from podwire.emulator.kube.client.resource import (
    APISERVICES,
    CLUSTERROLES,
    DEFINITIONS,
    SERVICES,
    Resource,
)

if TYPE_CHECKING:
    import logging

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry
    from podwire.emulator.kube.client.rest import RestClient

WEBHOOKS: Final = Resource(
    "admissionregistration.k8s.io",
    "v1",
    "validatingwebhookconfigurations",
    "ValidatingWebhookConfiguration",
    False,
)
# The work queue's only key: there are few objects, and they rarely change.
_ALL: Final = "registration"


class Registration:
    """Creates the objects, and restores them when they are changed or deleted.

    ``is_available`` is set once the real API server forwards requests to all aggregated APIs.
    """

    def __init__(
        self,
        client: RestClient,
        config: ApiServerConfig,
        registry: Registry,
        webhook_configuration: Object,
        log: logging.Logger,
    ) -> None:
        self._client = client
        self._config = config
        self._registry = registry
        self._webhook_configuration = webhook_configuration
        self._controller = Controller("extensions", self._reconcile, log=log)
        self._informers = {
            WEBHOOKS: Informer(client, WEBHOOKS, log=log),
            APISERVICES: Informer(client, APISERVICES, log=log),
        }
        single = {
            SERVICES: api_services.service(),
            DEFINITIONS: UNCONVERTED_PEERS,
            CLUSTERROLES: api_services.metrics_reader(),
        }
        for resource, obj in single.items():
            self._informers[resource] = Informer(
                client,
                resource,
                namespace=namespace_of(obj),
                field_selector=f"metadata.name={name_of(obj)}",
                log=log,
            )
        self.is_available = asyncio.Event()

    def update(self) -> None:
        """Reconcile soon, since the served kinds may have changed."""
        self._controller.queue.add(_ALL)

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            for resource, informer in self._informers.items():
                informer.add_handler(lambda event, old, new: self.update())
                group.create_task(informer.run(), name=f"extensions.{resource.plural}")
            for informer in self._informers.values():
                await informer.synced.wait()
            self.update()
            await self._controller.run()

    async def _reconcile(self, key: str) -> None:
        # First the webhook, which rejects writes to a group whose APIService is missing.
        await self._ensure(WEBHOOKS, self._webhook_configuration)
        await self._ensure(SERVICES, api_services.service())
        wanted = self._api_services()
        for obj in wanted:
            await self._ensure(APISERVICES, obj)
        await self._bypass_metallbs_controller()

        stored = [self._stored(APISERVICES, obj) for obj in wanted]
        if all(obj is not None and is_true(obj, "Available") for obj in stored):
            self.is_available.set()
        # Last, so that a user's webhook for roles cannot keep an upgraded cluster from starting.
        await self._ensure(CLUSTERROLES, api_services.metrics_reader())

    async def _bypass_metallbs_controller(self) -> None:
        """Disable the webhooks of an installed MetalLB, whose controller is a placeholder."""
        for obj in self._informers[WEBHOOKS].lister.list():
            if changed := webhooks.without_metallbs(obj):
                await self._client.update(WEBHOOKS, changed)
        if self._stored(DEFINITIONS, UNCONVERTED_PEERS) is not None:
            await self._ensure(DEFINITIONS, UNCONVERTED_PEERS)

    def _api_services(self) -> list[Object]:
        wanted = [api_services.api_service(api_services.JOURNAL)]
        roots = self._config.storage_roots
        for group in (*roots, *alias_groups(roots)):
            for version in self._registry.groups().get(group, ()):
                resources = self._registry.resources(group, version)
                wanted.append(api_services.api_service(served_here(group, version), resources))
        metrics = api_services.redirection(METRICS.name)
        if self._stored(APISERVICES, metrics) is not None:
            # It may be metrics-server's, whose pod cannot measure emulated nodes.
            wanted.append(metrics)
        elif self._config.always_serves_metrics:
            wanted.append(api_services.api_service(METRICS))
        return wanted

    def _stored(self, resource: Resource, obj: Object) -> Object | None:
        return self._informers[resource].lister.get_by_key(key_of(obj))

    async def _ensure(self, resource: Resource, wanted: Object) -> None:
        stored, client = self._stored(resource, wanted), self._client
        if stored is not None and (is_deleting(stored) or ownership.contains(stored, wanted)):
            return
        wanted = ownership.labelled(wanted)
        if stored is None:
            written = await client.create(resource, ownership.without_nulls(wanted))
        else:
            written = await client.patch(resource, namespace_of(wanted), name_of(wanted), wanted)
        await release_fields(client, resource, written)


async def release_fields(client: RestClient, resource: Resource, written: Object) -> None:
    """Let users replace the fields of a labelled object that the control plane has written."""
    if patch := ownership.release_patch(written):
        await client.patch(resource, namespace_of(written), name_of(written), patch)
