"""Accepts GatewayClasses, and starts the rest of the controller for the first Gateway or route."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from podwire import features
from podwire.agents.controllers.gateway.core.classes import gateway_class, plan_class, plan_features
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Create, Plan
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import DEPLOYMENTS, NAMESPACES, SERVICEACCOUNTS, SERVICES
from podwire.emulator.kube.gateway import kinds

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.controllers.gateway import reconciler
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
else:
    reconciler = features.deferred("agents.controllers.gateway.reconciler")

# The keys of the work queue: one for the first reconciliation, and one for every change.
_START: Final = "start"
_ALL: Final = "all"


class GatewayLoop:
    """Reconciles all objects on each change, because any of them can affect any other."""

    def __init__(self, context: ControllerContext) -> None:
        config = context.config
        is_wanted = config.behavior.has_ingress and config.installs_ingress
        if not is_wanted or kinds.GATEWAYS not in context.kinds.all():
            return
        self._context = context
        self._informers = {
            resource: context.kinds.objects(resource) for resource in kinds.RESOURCES
        }
        self._reconciler: reconciler.Reconciler | None = None
        # The resource versions of the classes whose features were written, or could not be.
        self._advertised: set[str] = set()
        queue = context.queue(self._reconcile)
        self._on_change = adds_to(queue, lambda _: _ALL)
        for informer in self._informers.values():
            informer.add_handler(self._on_change)
        context.after_sync.append(lambda: queue.add(_START))

    async def _reconcile(self, key: str) -> float | None:
        context, is_start = self._context, key == _START
        classes = self._informers[kinds.CLASSES].lister
        gateways = self._informers[kinds.GATEWAYS].lister
        routes = self._informers[kinds.ROUTES].lister

        # A user may delete the built-in class; it returns when a Gateway names it.
        class_names = {dig(gateway, "spec", "gatewayClassName") for gateway in gateways.list()}
        needs_class = is_start or kinds.CLASS_NAME in class_names
        if needs_class and not classes.get("", kinds.CLASS_NAME):
            await context.do(Create(kinds.CLASSES, gateway_class(), unless_exists=True))
        # At the start, there may be proxies whose Gateways were deleted meanwhile, unless their
        # namespace has never been created.
        if is_start and not context.informer(NAMESPACES).lister.get("", kinds.PROXY_NAMESPACE):
            return None

        for obj in classes.list():
            await context.carry_out(Plan(tuple(plan_class(obj, context.now()))))
        await self._advertise_features(classes.list())
        if self._reconciler is None and (is_start or class_names or routes.list()):
            self._reconciler = reconciler.Reconciler(context, self._informers, self._on_change)
        if self._reconciler is not None:
            await self._reconciler.run()
        return None

    async def _advertise_features(self, classes: Iterable[Object]) -> None:
        """Write ``supportedFeatures``, at most once for each version of a class."""
        by_version = {obj["metadata"]["resourceVersion"]: obj for obj in classes}
        for version, obj in by_version.items():
            if version in self._advertised:
                continue
            try:
                await self._context.carry_out(Plan(tuple(plan_features(obj))))
            except ApiError as error:
                # Upstream's definitions before v1.2 have another type for the field, or none.
                if error.status != HTTPStatus.UNPROCESSABLE_ENTITY:
                    raise
        self._advertised = set(by_version)


CONTROLLER = ControllerRecord(
    "gateway", GatewayLoop, informers=(NAMESPACES, SERVICES, SERVICEACCOUNTS, DEPLOYMENTS)
)
