"""Keeps the rules of aggregated ClusterRoles up to date."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.clusterroleaggregation.core import plan_rules
from podwire.agents.controllers.shared.core.actions import Patch
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.resource import CLUSTERROLES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


class ClusterRoleAggregationLoop:
    """One key is one aggregated role; each changes with any other role."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._roles = context.informer(CLUSTERROLES)
        self._aggregated: dict[str, None] = {}
        self._queue = context.queue(self._reconcile)
        self._roles.add_handler(self._changed)

    def _changed(self, event: str, old: Object | None, new: Object | None) -> None:
        if old is not None:
            self._aggregated.pop(name_of(old), None)
        if new is not None and new.get("aggregationRule"):
            self._aggregated[name_of(new)] = None
        for name in self._aggregated:
            self._queue.add(name)

    async def _reconcile(self, name: str) -> float | None:
        role = self._roles.lister.get("", name)
        plan = plan_rules(role, self._roles.lister.list())
        if any(isinstance(each, Patch) and not each.body["rules"] for each in plan.actions):
            # Informers drop managedFields.
            role = await self._context.client.get(CLUSTERROLES, "", name)
            plan = plan_rules(role, self._roles.lister.list())
        return await self._context.carry_out(plan)


CONTROLLER = ControllerRecord(
    "clusterrole-aggregation", ClusterRoleAggregationLoop, informers=(CLUSTERROLES,)
)
