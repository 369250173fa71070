"""Computes each namespace's usage of its ResourceQuotas."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.resourcequota.core import plan_status
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.apimachinery.policy.quota import counted_kinds
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import (
    EVENTS,
    PERSISTENTVOLUMECLAIMS,
    PODS,
    RESOURCEQUOTAS,
    SERVICES,
)

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.informer import Informer
    from podwire.emulator.kube.client.resource import Resource

# Pods whose grace is over stop counting without an event (upstream's --resource-quota-sync-period
# is 5 min).
RECOUNT_S = 60.0


class ResourceQuotaLoop:
    """One key is one quota; a change of any object makes those of its namespace count again."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._quotas = context.informer(RESOURCEQUOTAS)
        self._queue = context.queue(self._reconcile)
        self._quotas.add_handler(adds_to(self._queue))
        # Whole objects of the kinds whose use depends on their spec, of the others the metadata.
        self._informers: dict[Resource, Informer] = {}
        context.kinds.follow(self._follow, self._drop)

    def _follow(self, resource: Resource) -> None:
        if not resource.namespaced or resource.plural == EVENTS.plural:
            return
        whole = resource in CONTROLLER.informers
        informer = (
            self._context.informer(resource) if whole else self._context.kinds.metadata(resource)
        )
        informer.add_handler(self._on_change)
        self._informers[resource] = informer

    def _drop(self, resource: Resource) -> None:
        self._informers.pop(resource, None)

    def _on_change(self, event: str, old: Object | None, new: Object | None) -> None:
        obj = new if new is not None else old
        assert obj is not None
        for quota in self._quotas.lister.list(namespace_of(obj)):
            self._queue.add(key_of(quota))

    async def _reconcile(self, key: str) -> float | None:
        quota = self._quotas.lister.get_by_key(key)
        if quota is None:
            return None
        kinds = {resource.qualified: informer for resource, informer in self._informers.items()}
        objects = (
            (name, obj)
            for name in counted_kinds(quota, kinds)
            for obj in kinds[name].lister.list(namespace_of(quota))
        )
        try:
            await self._context.carry_out(plan_status(quota, objects, self._context.now()))
        except UsageError as error:
            self._context.log.warning(
                "quota %s has a limit that is not a valid quantity: %s", key, error
            )
            return None
        except ApiError as error:
            if not error.is_not_found:
                raise
            return None
        return RECOUNT_S


CONTROLLER = ControllerRecord(
    "resourcequota",
    ResourceQuotaLoop,
    informers=(RESOURCEQUOTAS, PODS, SERVICES, PERSISTENTVOLUMECLAIMS),
    workers=5,
)
