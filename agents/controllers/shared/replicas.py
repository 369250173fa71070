"""Keeps the pods of each ReplicaSet or ReplicationController at the desired number."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Patch, replacing
from podwire.agents.controllers.shared.core.claims import OWNER_INDEX, by_controller, selector_of
from podwire.agents.controllers.shared.core.numbers import replicas_of
from podwire.agents.controllers.shared.core.replicas import (
    BURST_REPLICAS,
    Replica,
    ReplicaFailure,
    ReplicaSetPlan,
    plan_replicas,
    replicaset_status,
)
from podwire.agents.controllers.shared.core.template import pod_from_template
from podwire.agents.controllers.shared.core.versions import SeenVersions
from podwire.agents.controllers.shared.owned_pods import POD_EVENTS, OwnedPods
from podwire.agents.controllers.shared.pace import Pace
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import controller_of, is_deleting, key_of
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.labels import Selector
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


class ReplicaLoop:
    """One key is one object of the kind."""

    def __init__(self, context: ControllerContext, resource: Resource) -> None:
        self._context = context
        self._resource = resource
        self._sets = context.informer(resource)
        self._sets.add_index(OWNER_INDEX, by_controller)
        self._pace = Pace(context.clock.monotonic)
        # The pods that each object had when its status was last computed.
        self._seen: dict[str, SeenVersions[Replica]] = {}
        queue = context.queue(self._reconcile)
        self._pods = OwnedPods(context, resource, queue)
        self._sets.add_handler(adds_to(queue))

    async def _reconcile(self, key: str) -> float | None:
        rs = self._sets.lister.get_by_key(key)
        if (wait_s := self._pace.wait_s(key, lambda: self._is_burst_due(rs))) is not None:
            return wait_s
        selector = selector_of(rs) if rs is not None else None
        if rs is None or selector is None:
            self._seen.pop(key, None)
            return None
        with self._pace.resting_after(key, len(self._pods.of(rs))):
            return await self._sync(rs, selector)

    def _is_burst_due(self, rs: Object | None) -> bool:
        """Return whether the informer has seen all pods of a burst, and another burst must follow.

        The status has the number of pods from before that burst.
        """
        if rs is None:
            return False
        counted = (rs.get("status") or {}).get("replicas", 0)
        return abs(replicas_of(rs) - counted) > BURST_REPLICAS and self._pods.settled(rs)

    async def _sync(self, rs: Object, selector: Selector) -> float | None:
        settled = self._pods.settled(rs)
        mine = await self._pods.claim(rs, selector)
        if settled and not is_deleting(rs):
            plan = plan_replicas(replicas_of(rs), mine, self._related(rs))
            try:
                await self._apply(rs, plan)
            except ApiError as error:
                reason = "FailedCreate" if plan.create else "FailedDelete"
                await self.write_status(rs, mine, ReplicaFailure(reason, str(error)))
                raise
        return await self.write_status(rs, mine, None)

    async def write_status(
        self, rs: Object, pods: list[Object], failure: ReplicaFailure | None
    ) -> float | None:
        """Update the status, and return when it will change without an event."""
        seen = self._seen.setdefault(key_of(rs), SeenVersions())
        status, again_s = replicaset_status(rs, pods, failure, self._context.now(), seen)
        known = rs.get("status") or {}
        if status != known:
            await self._context.do(Patch.status(self._resource, rs, replacing(known, status)))
        return again_s

    async def _apply(self, rs: Object, plan: ReplicaSetPlan) -> None:
        if plan.create:
            template = rs["spec"].get("template") or {}
            new = [
                pod_from_template(rs, self._resource, template, self._context.rng)
                for _ in range(plan.create)
            ]
            await self._pods.create(rs, new)
        elif plan.delete:
            await self._pods.delete(rs, plan.delete)

    def _related(self, rs: Object) -> list[Object]:
        """Pods of all ReplicaSets of the same owner."""
        owner = controller_of(rs)
        sets = self._sets.lister.by_index(OWNER_INDEX, owner["uid"]) if owner else [rs]
        return [pod for one in sets for pod in self._pods.of(one)]


def replica_controller(
    name: str, resource: Resource, loop: type[ReplicaLoop] = ReplicaLoop
) -> ControllerRecord:
    """The controller of a kind whose objects only count their pods."""
    return ControllerRecord(
        name,
        lambda context: loop(context, resource),
        informers=(resource, PODS),
        workers=5,
        events=POD_EVENTS,
    )
