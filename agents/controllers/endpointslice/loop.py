"""Keeps the EndpointSlices of each Service.

A pod's change looks at the pods of one slice, up to 100, and writes that slice, however many pods,
Services and nodes there are; with many pods, several changes are written together
(``shared/pace.py``).  A change of the Service or of a node's zone looks at all of its pods, and
so does every change of a Service with topology-mode Auto.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from podwire.agents.controllers.endpointslice.core.hints import (
    DISABLED,
    ENABLED,
    ZONE,
    Capacity,
    capacity_of,
    zone_shares,
)
from podwire.agents.controllers.endpointslice.core.slices import (
    MANAGER,
    MAX_ENDPOINTS,
    AutoHints,
    Layout,
    address_types,
    plan_family,
    plan_slices,
    pod_names,
)
from podwire.agents.controllers.shared.core.actions import Plan
from podwire.agents.controllers.shared.core.backends import (
    managed_by,
    wants_endpoints,
    wants_zone_shares,
)
from podwire.agents.controllers.shared.pace import Pace
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.agents.controllers.shared.service_pods import ServicePods
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import is_deleting, key_of, labels_of
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NODES, PODS, SERVICES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object

SERVICE_INDEX = "service"
by_service = partial(managed_by, MANAGER)


def _of_type(slices: Iterable[Object], address_type: str) -> list[Object]:
    return [piece for piece in slices if piece["addressType"] == address_type]


class EndpointSliceLoop:
    """One key is one Service and the slices this controller made for it."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._slices = context.informer(ENDPOINTSLICES)
        self._slices.add_index(SERVICE_INDEX, by_service)
        self._queue = context.queue(self._reconcile)
        self._pods = ServicePods(context, self._queue, self._on_change)
        # By address type, for the Services with several slices of a type whose last plan was
        # carried out.
        self._layouts: dict[str, dict[str, Layout]] = {}
        self._pace = Pace(context.clock.monotonic)
        self._slices.add_handler(self._on_slice)
        # Of nodes that have one.
        self._zones: dict[str, str] = {}
        # Of the nodes that count for topology-mode Auto.
        self._capacities: dict[str, Capacity] = {}
        # The latest results of the hints of each Service with that mode, by its key.
        self._hint_results: dict[str, dict[str, str]] = {}
        context.informer(NODES).add_handler(self._on_node)
        context.informer(NODES).add_handler(self._on_capacity)

    def _on_capacity(self, event: str, old: Object | None, new: Object | None) -> None:
        name = name_of(new or old or {})
        capacity = None if new is None else capacity_of(new)
        if self._capacities.pop(name, None) != capacity:
            for key in self._hint_results:
                self._queue.add(key)
        if capacity is not None:
            self._capacities[name] = capacity

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        before, zone = (
            "" if each is None else labels_of(each).get(ZONE, "") for each in (old, new)
        )
        if before == zone:
            return
        name = name_of(new or old or {})
        self._zones.pop(name, None)
        if zone:
            self._zones[name] = zone
        self._layouts.clear()
        for service in self._pods.services():
            self._queue.add(key_of(service))

    def _on_change(self, key: str, pod: str) -> None:
        if not pod:
            self._layouts.pop(key, None)
            if self._pods.service(key) is None:
                self._hint_results.pop(key, None)
        else:
            for layout in self._layouts.get(key, {}).values():
                layout.pod_changed(pod)

    def _on_slice(self, event: str, old: Object | None, new: Object | None) -> None:
        before, after = (() if piece is None else by_service(piece) for piece in (old, new))
        for key in dict.fromkeys((*before, *after)):
            if layout := self._layouts.get(key, {}).get((new or old or {})["addressType"]):
                layout.slice_changed(old if key in before else None, new if key in after else None)
            else:
                self._layouts.pop(key, None)
            self._queue.add(key)

    async def _reconcile(self, key: str) -> float | None:
        wait_s = self._pace.wait_s(key, lambda: self._pods.are_ready(key))
        if wait_s is not None:
            return wait_s
        service = self._pods.service(key)
        current = self._slices.lister.in_index(SERVICE_INDEX, key)
        surplus = len(current) - (1 if service is None else len(address_types(service)))
        layouts = self._layouts.get(key) if service is not None and surplus > 0 else None
        reported = self._hint_results.get(key)
        pods = self._pods.of(service) if layouts is None else []
        with self._pace.resting_after(key, len(pods) or MAX_ENDPOINTS * surplus):
            if service is None or layouts is None:
                plan = self._plan_all(key, service, pods, [*current])
            else:
                plan = self._plan_changes(key, service, layouts)
            plan = self._pods.trigger_times.annotate(service, plan)
            try:
                return await self._context.carry_out(plan)
            except ApiError, ApiUnreachableError:
                # Its changes were taken, and are not written: the next plan looks at all.
                self._layouts.pop(key, None)
                if reported is not None or key in self._hint_results:
                    # The plan's Event was not written either.
                    self._hint_results[key] = reported or {}
                raise

    def _plan_all(
        self, key: str, service: Object | None, pods: list[Object], current: list[Object]
    ) -> Plan:
        self._layouts.pop(key, None)
        auto = AutoHints(results=self._hint_results.pop(key, {}))
        if service is not None and wants_zone_shares(service):
            auto.shares = zone_shares(self._capacities.values())
        elif service is not None and wants_endpoints(service) and not is_deleting(service):
            types = address_types(service)
            if len(current) > len(types):
                self._layouts[key] = {each: Layout(_of_type(current, each)) for each in types}
        rng, seen = self._context.rng, self._pods.seen(key)
        plan = plan_slices(service, pods, current, rng, seen, self._zones, auto=auto)
        if service is not None and auto.results:
            self._hint_results[key] = auto.results
        return plan

    def _plan_changes(self, key: str, service: Object, layouts: dict[str, Layout]) -> Plan:
        actions: list[Action] = []
        rng, seen = self._context.rng, self._pods.seen(key)
        for kind, layout in layouts.items():
            slices, changed = layout.take_changes()
            found = (self._slices.lister.get(namespace_of(service), name) for name in slices)
            current = [piece for piece in found if piece is not None and key in by_service(piece)]
            names = [*(name for piece in current for name in pod_names(piece)), *changed]
            pods = self._pods.among(service, dict.fromkeys(names))
            has_others = len(current) < len(layout.slice_names)
            actions += plan_family(
                service, kind, pods, current, rng, seen, self._zones, has_others=has_others
            ).actions
        return Plan(tuple(actions))


CONTROLLER = ControllerRecord(
    "endpointslice",
    EndpointSliceLoop,
    informers=(SERVICES, PODS, ENDPOINTSLICES, NODES),
    workers=5,
    events=(ENABLED, DISABLED),
)
