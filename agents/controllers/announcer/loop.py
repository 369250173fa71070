"""Repeats the election for a LoadBalancer Service when it, its endpoints or the nodes change."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.announcer.core import ASSIGNED, can_announce, plan_announcement
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import join_key, key_of, labels_of
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NODES, SERVICES
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

# Unlike the index of the EndpointSlice controller, this one includes slices that users wrote.
SLICES_OF_SERVICE: Final = "all-by-service"


def _service_of(piece: Object) -> str:
    return join_key(namespace_of(piece), labels_of(piece).get("kubernetes.io/service-name", ""))


class AnnouncerLoop:
    """Reconciles one Service for each key."""

    def __init__(self, context: ControllerContext) -> None:
        if not context.config.balancer_pool:
            return
        self._context = context
        self._pool = Prefix.parse(context.config.balancer_pool)
        self._queue = context.queue(self._reconcile)
        self._balanced: dict[str, None] = {}
        self._candidates: set[str] = set()
        self._services = context.informer(SERVICES)
        self._services.add_handler(self._service_changed)
        self._slices = context.informer(ENDPOINTSLICES)
        self._slices.add_index(SLICES_OF_SERVICE, lambda piece: (_service_of(piece),))
        self._slices.add_handler(self._slice_changed)
        context.informer(NODES).add_handler(self._node_changed)

    def _service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        key = key_of(new or old or {})
        is_balanced = new is not None and new["spec"].get("type") == "LoadBalancer"
        # A Service whose type changed while the control plane was down still has its condition.
        if is_balanced or (new is not None and (new.get("status") or {}).get("conditions")):
            self._queue.add(key)
        if is_balanced:
            self._balanced[key] = None
        else:
            self._balanced.pop(key, None)

    def _slice_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        for piece in (old, new):
            if piece is not None and (key := _service_of(piece)) in self._balanced:
                self._queue.add(key)

    def _node_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        name = name_of(new or old or {})
        if (new is not None and can_announce(new)) != (name in self._candidates):
            self._candidates ^= {name}
            for key in self._balanced:
                self._queue.add(key)

    async def _reconcile(self, key: str) -> float | None:
        service = self._services.lister.get_by_key(key)
        if service is None:
            return None
        slices = self._slices.lister.by_index(SLICES_OF_SERVICE, key)
        plan = plan_announcement(service, slices, self._candidates, self._pool, self._context.now())
        return await self._context.carry_out(plan)


CONTROLLER = ControllerRecord(
    "announcer",
    AnnouncerLoop,
    informers=(SERVICES, ENDPOINTSLICES, NODES),
    events=(ASSIGNED,),
    event_source="metallb-speaker",
)
