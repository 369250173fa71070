"""Repeats the election for a LoadBalancer Service when it, its endpoints or the nodes change."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.announcer.core import (
    ASSIGNED,
    FAILED,
    Candidate,
    Cluster,
    candidate_of,
    live_candidates,
    plan_announcement,
    ranking_of,
)
from podwire.agents.controllers.announcer.roster import plan_roster
from podwire.agents.controllers.shared.balancer import BalancerConfig
from podwire.agents.controllers.shared.record import ControllerRecord, Selected
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import key_of, service_key_of
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    DAEMONSETS,
    DEPLOYMENTS,
    ENDPOINTSLICES,
    NODES,
    PODS,
    SERVICES,
)
from podwire.emulator.kube.metallb import roster
from podwire.emulator.kube.metallb.installation import (
    Installation,
    find_installation,
    is_part,
    running_speaker,
)
from podwire.emulator.net.addr import prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

# Unlike the index of the EndpointSlice controller, this one includes slices that users wrote.
SLICES_OF_SERVICE: Final = "all-by-service"
_WORKLOADS: Final = (DAEMONSETS, DEPLOYMENTS)
_ROSTER: Final = Selected(CONFIGMAPS, roster.NAMESPACE, roster.SELECTOR)


class AnnouncerLoop:
    """Reconciles one Service for each key, and the speakers' roster."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._queue = context.queue(self._reconcile)
        self._publishing = context.queue(self._publish, "roster")
        # The LoadBalancer Services, each with its ranking unless that is stale.
        self._balanced: dict[str, roster.Ranking | None] = {}
        self._installation: Installation | None = None
        # The eligible nodes, memberlist's members, and the eligible nodes that count as alive.
        self._eligible: dict[str, Candidate] = {}
        self._members: Collection[str] = ()
        self._candidates: dict[str, Candidate] = {}
        self._config = BalancerConfig(context, self._reconcile_all)
        if (routes := context.config.network_routes) is not None:
            context.kinds.objects(routes.resource).add_handler(lambda *_: self._reconcile_all())
        self._services = context.informer(SERVICES)
        self._services.add_handler(self._service_changed)
        self._slices = context.informer(ENDPOINTSLICES)
        self._slices.add_index(SLICES_OF_SERVICE, lambda piece: (service_key_of(piece),))
        self._slices.add_handler(self._slice_changed)
        context.informer(NODES).add_handler(self._node_changed)
        context.informer(CONFIGMAPS).add_handler(self._roster_changed)
        context.informer(PODS).add_handler(self._pod_changed)
        for resource in _WORKLOADS:
            context.informer(resource).add_handler(self._workload_changed)

    def _roster_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        self._members = roster.read_roster(new).members
        self._update_candidates()
        self._publishing.add(roster.NAME)

    def _update_candidates(self) -> None:
        candidates = live_candidates(self._eligible, self._members)
        if candidates != self._candidates:
            self._candidates = candidates
            self._reconcile_all()

    def _pod_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        if (old and running_speaker(old)) != (new and running_speaker(new)):
            self._find_installation()

    def _workload_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        if any(each and is_part(each) for each in (old, new)):
            self._find_installation()

    def _find_installation(self) -> None:
        informer = self._context.informer
        workloads = (obj for each in _WORKLOADS for obj in informer(each).lister.list())
        found = find_installation(workloads, informer(PODS).lister.list())
        if found != self._installation:
            self._installation = found
            pairs = ((name_of(x), candidate_of(x, found)) for x in informer(NODES).lister.list())
            self._eligible = {name: candidate for name, candidate in pairs if candidate}
            self._update_candidates()
            self._reconcile_all()
            self._publishing.add(roster.NAME)

    def _service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        key = key_of(new or old or {})
        is_balanced = new is not None and new["spec"].get("type") == "LoadBalancer"
        # A Service whose type changed while the control plane was down still has its condition.
        if new is not None and (new.get("status") or {}).get("conditions"):
            self._queue.add(key)
        if is_balanced:
            self._invalidate(key)
        elif key in self._balanced:
            del self._balanced[key]
            self._publishing.add(roster.NAME)

    def _invalidate(self, key: str) -> None:
        self._balanced[key] = None
        self._queue.add(key)
        self._publishing.add(roster.NAME)

    def _slice_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        for piece in (old, new):
            if piece is not None and (key := service_key_of(piece)) in self._balanced:
                self._invalidate(key)

    def _node_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        name = name_of(new or old or {})
        candidate = None if new is None else candidate_of(new, self._installation)
        if candidate == self._eligible.get(name):
            return
        if candidate is None:
            del self._eligible[name]
        else:
            self._eligible[name] = candidate
        self._update_candidates()

    def _reconcile_all(self) -> None:
        for key in self._balanced:
            self._invalidate(key)
        if self._installation is not None:
            self._publishing.add(roster.NAME)

    async def _publish(self, _: str) -> float | None:
        for key in [key for key, ranking in self._balanced.items() if ranking is None]:
            if service := self._services.lister.get_by_key(key):
                slices = self._slices.lister.by_index(SLICES_OF_SERVICE, key)
                self._balanced[key] = ranking_of(service, slices, self._cluster())
        plan = plan_roster(
            next(iter(self._context.informer(CONFIGMAPS).lister.list()), None),
            {key: ranking for key, ranking in self._balanced.items() if ranking},
            self._candidates,
            is_installed=self._installation is not None,
        )
        return await self._context.carry_out(plan)

    async def _reconcile(self, key: str) -> float | None:
        service = self._services.lister.get_by_key(key)
        if service is None:
            return None
        slices = self._slices.lister.by_index(SLICES_OF_SERVICE, key)
        plan = plan_announcement(service, slices, self._cluster(), self._context.now())
        return await self._context.carry_out(plan)

    def _cluster(self) -> Cluster:
        settings = self._context.config
        cluster = Cluster(self._config.current(), self._candidates, settings.topology())
        if (routes := settings.network_routes) is None:
            return cluster._replace(has_routers=settings.balancer_mode == "bgp")
        objects = self._context.kinds.objects(routes.resource).lister.list()
        found = (prefix_or_none(text, strict=False) for x in objects for text in routes.ranges(x))
        return cluster._replace(ranges=tuple(filter(None, found)), ranges_setting=routes.setting)


CONTROLLER = ControllerRecord(
    "announcer",
    AnnouncerLoop,
    informers=(SERVICES, ENDPOINTSLICES, NODES, PODS, *_WORKLOADS, _ROSTER),
    events=(ASSIGNED, FAILED),
    event_source="metallb-speaker",
)
