"""Allocates subnets when Nodes are created or deleted."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.nodeipam.core import EXHAUSTED, Allocator, has_subnets
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.resource import NODES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


class NodeIpamLoop:
    """One key stands for all Nodes, because they share the ranges."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._nodes = context.informer(NODES)
        self._allocator = Allocator(context.config.node_ranges)
        self._queue = context.queue(self._reconcile)
        if context.config.node_ranges:
            self._nodes.add_handler(self._on_node)

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None or not has_subnets(new):
            self._queue.add("all")

    async def _reconcile(self, _: str) -> float | None:
        return await self._context.carry_out(self._allocator.plan(self._nodes.lister.list()))


CONTROLLER = ControllerRecord("node-ipam", NodeIpamLoop, informers=(NODES,), events=(EXHAUSTED,))
