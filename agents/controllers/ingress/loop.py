"""Installs the Ingress controller for the first Ingress."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.ingress.core import (
    NAME,
    NAMESPACE,
    ingress_classes,
    plan_controller,
)
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Plan
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.resource import INGRESSCLASSES, INGRESSES, SERVICEACCOUNTS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext

_CLASSES: Final = "classes"
_CONTROLLER: Final = "controller"


class IngressLoop:
    """There are two keys: the classes, and the controller."""

    def __init__(self, context: ControllerContext) -> None:
        if not (context.config.behavior.has_ingress and context.config.installs_ingress):
            return
        self._context = context
        self._accounts = context.informer(SERVICEACCOUNTS)
        self._ingresses = context.informer(INGRESSES)
        self._classes = context.informer(INGRESSCLASSES)
        queue = context.queue(self._reconcile)
        self._ingresses.add_handler(adds_to(queue, lambda _: _CONTROLLER))
        context.after_sync.append(lambda: queue.add(_CLASSES))

    async def _reconcile(self, key: str) -> float | None:
        if key == _CLASSES:
            known = {name_of(each) for each in self._classes.lister.list()}
            missing = (each for each in ingress_classes() if name_of(each.obj) not in known)
            return await self._context.carry_out(Plan(tuple(missing)))
        is_installed = self._accounts.lister.get(NAMESPACE, NAME) is not None
        plan = plan_controller(self._ingresses.lister.list(), is_installed=is_installed)
        return await self._context.carry_out(plan)


CONTROLLER = ControllerRecord(
    "ingress", IngressLoop, informers=(SERVICEACCOUNTS, INGRESSES, INGRESSCLASSES)
)
