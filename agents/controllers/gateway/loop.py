"""Accepts GatewayClasses, and starts the rest of the controller for the first Gateway or route."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.gateway.core.classes import gateway_class, plan_class
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Create, Plan
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.resource import DEPLOYMENTS, NAMESPACES, SERVICEACCOUNTS, SERVICES
from podwire.emulator.kube.gateway import kinds

if TYPE_CHECKING:
    from podwire.agents.controllers.gateway.reconciler import Reconciler
    from podwire.agents.controllers.shared.context import ControllerContext

_START: Final = "start"
_ALL: Final = "all"


class GatewayLoop:
    """After the start, one key stands for all objects, because any of them can affect any other."""

    def __init__(self, context: ControllerContext) -> None:
        config = context.config
        is_wanted = config.behavior.has_ingress and config.installs_ingress
        if not is_wanted or kinds.GATEWAYS not in context.kinds.all():
            return
        self._context = context
        self._informers = {each: context.kinds.objects(each) for each in kinds.RESOURCES}
        self._reconciler: Reconciler | None = None
        queue = context.queue(self._reconcile)
        self._on_change = adds_to(queue, lambda _: _ALL)
        for informer in self._informers.values():
            informer.add_handler(self._on_change)
        context.after_sync.append(lambda: queue.add(_START))

    async def _reconcile(self, key: str) -> float | None:
        context = self._context
        classes, gateways, routes, _ = (each.lister for each in self._informers.values())
        named = {dig(each, "spec", "gatewayClassName") for each in gateways.list()}
        if (key == _START or kinds.CLASS_NAME in named) and not classes.get("", kinds.CLASS_NAME):
            await context.do(Create(kinds.CLASSES, gateway_class(), unless_exists=True))
        if key == _START and not context.informer(NAMESPACES).lister.get("", kinds.PROXY_NAMESPACE):
            return None
        for each in classes.list():
            await context.carry_out(Plan(tuple(plan_class(each, context.now()))))
        # At the start, there may be proxies whose Gateways were deleted meanwhile.
        if self._reconciler is None and (key == _START or named or routes.list()):
            from podwire.agents.controllers.gateway.reconciler import Reconciler

            self._reconciler = Reconciler(context, self._informers, self._on_change)
        if self._reconciler is not None:
            await self._reconciler.run()
        return None


CONTROLLER = ControllerRecord(
    "gateway", GatewayLoop, informers=(NAMESPACES, SERVICES, SERVICEACCOUNTS, DEPLOYMENTS)
)
