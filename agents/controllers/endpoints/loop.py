"""Keeps the Endpoints object of each Service."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.endpoints.core import plan_endpoints
from podwire.agents.controllers.shared.core.actions import Create
from podwire.agents.controllers.shared.pace import Pace
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.agents.controllers.shared.service_pods import ServicePods
from podwire.emulator.kube.client.meta import annotations_of, key_of
from podwire.emulator.kube.client.resource import ENDPOINTS, PODS, SERVICES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

# Endpoints with this annotation are locks of leader elections of old programs.
LEADER = "control-plane.alpha.kubernetes.io/leader"
# Each change writes all addresses of a Service again, and sends them to all who watch.
REST_EACH_S = 0.002


class EndpointsLoop:
    """One key is one Service and its Endpoints."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._endpoints = context.informer(ENDPOINTS)
        self._queue = context.queue(self._reconcile)
        self._pods = ServicePods(context, self._queue)
        self._pace = Pace(context.clock.monotonic, REST_EACH_S)
        # What this controller has created and its informer has not shown yet; one for each Service.
        self._created: dict[str, Object] = {}
        self._endpoints.add_handler(self._on_endpoints)
        context.after_sync.append(self._add_leftovers)

    def _add_leftovers(self) -> None:
        """Check Endpoints whose Services were deleted while this controller was not running."""
        for obj in self._endpoints.lister.list():
            if key_of(obj) != "default/kubernetes" and LEADER not in annotations_of(obj):
                self._queue.add(key_of(obj))

    def _on_endpoints(self, event: str, old: Object | None, new: Object | None) -> None:
        """Revert changes by others; ignore Endpoints without a Service."""
        obj = new if new is not None else old
        assert obj is not None
        self._created.pop(key_of(obj), None)
        if new is None or self._pods.service(key_of(obj)) is not None:
            self._queue.add(key_of(obj))

    async def _reconcile(self, key: str) -> float | None:
        if (wait_s := self._pace.wait_s(key)) is not None:
            return wait_s
        service = self._pods.service(key)
        pods = self._pods.of(service)
        current = self._endpoints.lister.get_by_key(key)
        if service is None:
            current = current or self._created.get(key)
        with self._pace.resting_after(key, len(pods)):
            plan = plan_endpoints(service, pods, current, self._pods.seen(key))
            for action in plan.actions:
                if isinstance(action, Create):
                    self._created[key] = action.obj
            plan = self._pods.trigger_times.annotate(service, plan)
            again_s = await self._context.carry_out(plan)
        if service is None:
            self._created.pop(key, None)
        return again_s


CONTROLLER = ControllerRecord(
    "endpoints", EndpointsLoop, informers=(SERVICES, PODS, ENDPOINTS), workers=5
)
