"""Follows the subnets that nodes report."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.podcidr.core import REASON, plan_pod_cidrs, reported_subnets
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.resource import NODES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


class PodCidrLoop:
    """The keys are the names of nodes."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._nodes = context.informer(NODES)
        self._queue = context.queue(self._reconcile)
        self._nodes.add_handler(self._on_node)

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is not None and reported_subnets(new) != reported_subnets(old):
            self._queue.add(name_of(new))

    async def _reconcile(self, name: str) -> float | None:
        return await self._context.carry_out(plan_pod_cidrs(self._nodes.lister.get("", name)))


CONTROLLER = ControllerRecord("pod-cidr", PodCidrLoop, informers=(NODES,), events=(REASON,))
