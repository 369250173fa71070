"""Copies the Endpoints that users wrote to EndpointSlices."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from podwire.agents.controllers.endpointslicemirroring.core import MANAGER, plan_mirror
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.backends import managed_by
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.resource import ENDPOINTS, ENDPOINTSLICES, SERVICES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

MIRROR_INDEX = "mirror"
by_endpoints = partial(managed_by, MANAGER)


class EndpointSliceMirroringLoop:
    """One key is one Endpoints object and the Service of its name."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._services = context.informer(SERVICES)
        self._endpoints = context.informer(ENDPOINTS)
        self._slices = context.informer(ENDPOINTSLICES)
        self._slices.add_index(MIRROR_INDEX, by_endpoints)
        self._queue = context.queue(self._reconcile)
        self._services.add_handler(adds_to(self._queue))
        self._endpoints.add_handler(adds_to(self._queue))
        self._slices.add_handler(self._on_slice)

    def _on_slice(self, event: str, old: Object | None, new: Object | None) -> None:
        for piece in (old, new):
            for key in by_endpoints(piece) if piece is not None else ():
                self._queue.add(key)

    async def _reconcile(self, key: str) -> float | None:
        plan = plan_mirror(
            self._endpoints.lister.get_by_key(key),
            self._services.lister.get_by_key(key),
            self._slices.lister.by_index(MIRROR_INDEX, key),
            self._context.rng,
        )
        return await self._context.carry_out(plan)


CONTROLLER = ControllerRecord(
    "endpointslice-mirroring",
    EndpointSliceMirroringLoop,
    informers=(SERVICES, ENDPOINTS, ENDPOINTSLICES),
    workers=5,
)
