"""Gives every namespace its service account ``default``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.serviceaccount.core import DEFAULT_ACCOUNT, plan_account
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.record import ControllerRecord, Selected
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.resource import NAMESPACES, SERVICEACCOUNTS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext


class ServiceAccountLoop:
    """One key is one namespace."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._namespaces = context.informer(NAMESPACES)
        self._accounts = context.informer(SERVICEACCOUNTS)
        queue = context.queue(self._reconcile)
        self._namespaces.add_handler(adds_to(queue, name_of))
        self._accounts.add_handler(adds_to(queue, namespace_of))

    async def _reconcile(self, name: str) -> float | None:
        namespace = self._namespaces.lister.get("", name)
        account = self._accounts.lister.get(name, DEFAULT_ACCOUNT)
        return await self._context.carry_out(plan_account(namespace, account))


CONTROLLER = ControllerRecord(
    "serviceaccount",
    ServiceAccountLoop,
    informers=(
        NAMESPACES,
        Selected(SERVICEACCOUNTS, field_selector=f"metadata.name={DEFAULT_ACCOUNT}"),
    ),
)
