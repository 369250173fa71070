"""Maintains the status of PodDisruptionBudgets, which evictions check."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire import features
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Emit
from podwire.agents.controllers.shared.core.numbers import replicas_of
from podwire.agents.controllers.shared.own_writes import OwnWrites
from podwire.agents.controllers.shared.pace import Pace
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.agents.controllers.shared.service_pods import LABEL_INDEX, by_label
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.apimachinery.policy.disruptions import covers
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import (
    controller_of,
    is_deleting,
    key_of,
    labels_of,
    object_reference,
)
from podwire.emulator.kube.client.resource import (
    DEPLOYMENTS,
    PODDISRUPTIONBUDGETS,
    PODS,
    REPLICASETS,
    REPLICATIONCONTROLLERS,
    STATEFULSETS,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.controllers.disruption import core
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
else:
    core = features.deferred("agents.controllers.disruption.core")

_SCALED = (REPLICASETS, DEPLOYMENTS, STATEFULSETS, REPLICATIONCONTROLLERS)


class _CannotCountError(Exception):
    """Why the number of wanted pods is not known."""


class BudgetLoop:
    """One key is one PodDisruptionBudget."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._budgets = context.informer(PODDISRUPTIONBUDGETS)
        self._pods = context.informer(PODS)
        self._pods.add_index(LABEL_INDEX, by_label)
        self._scaled = {resource.kind: context.informer(resource) for resource in _SCALED}
        self._writes = OwnWrites(context, PODDISRUPTIONBUDGETS)
        self._pace = Pace(context.clock.monotonic)
        self._queue = context.queue(self._reconcile)
        self._budgets.add_handler(adds_to(self._queue))
        self._pods.add_handler(self._on_pod)

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        if old is not None and new is not None and _counted_part(old) == _counted_part(new):
            return
        pod = new if new is not None else old
        assert pod is not None
        for budget in self._budgets.lister.list(namespace_of(pod)):
            if any(each is not None and covers(budget, each) for each in (old, new)):
                self._queue.add(key_of(budget))

    async def _reconcile(self, key: str) -> float | None:
        if (wait_s := self._pace.wait_s(key)) is not None:
            return wait_s
        budget = self._writes.newest(key)
        if budget is None or is_deleting(budget):
            return None
        pods = self._pods_of(budget)
        with self._pace.resting_after(key, len(pods)):
            return await self._sync(budget, pods)

    async def _sync(self, budget: Object, pods: list[Object]) -> float | None:
        now = self._context.now()
        if not pods:
            self._record_event(budget, "Normal", "NoPods", "No matching pods found")
        try:
            scale = await self._scale(pods) if core.needs_scales(budget) else 0
        except _CannotCountError as error:
            text = f"Failed to calculate the number of expected pods: {error}"
            self._record_event(budget, "Warning", "CalculateExpectedPodCountFailed", text)
            await self._writes.write_status(budget, core.failed_status(budget, str(error), now))
            return None
        plan = core.plan_budget(budget, pods, scale, now)
        await self._writes.write_status(budget, plan.status)
        for pod in plan.not_deleted:
            text = f"Pod was expected by PDB {key_of(budget)} to be deleted but it wasn't"
            self._context.emit(Emit(object_reference(pod, PODS), "Warning", "NotDeleted", text))
        return plan.again_s

    def _pods_of(self, budget: Object) -> list[Object]:
        """The pods it covers, found by a label if it asks for one."""
        labels = (budget["spec"].get("selector") or {}).get("matchLabels")
        namespace, lister = namespace_of(budget), self._pods.lister
        if labels:
            name, value = min(labels.items())
            pods = lister.by_index(LABEL_INDEX, f"{namespace}/{name}={value}")
        else:
            pods = lister.list(namespace)
        return [pod for pod in pods if covers(budget, pod)]

    async def _scale(self, pods: list[Object]) -> int:
        """How many pods their controllers want; pods without one are not expected."""
        owners: dict[str, int] = {}
        namespace = namespace_of(pods[0]) if pods else ""
        for owner in core.controllers_of(pods).values():
            uid, replicas = await self._wanted(namespace, owner)
            owners[uid] = replicas
        return sum(owners.values())

    async def _wanted(self, namespace: str, owner: Mapping[str, Any]) -> tuple[str, int]:
        """The workload behind a pod's controller, and its replicas."""
        informer = self._scaled.get(owner["kind"])
        if informer is not None:
            found = informer.lister.get(namespace, owner["name"])
            if found is not None:
                above = controller_of(found)
                if above is not None and above["kind"] in self._scaled:
                    return await self._wanted(namespace, above)
                return owner["uid"], replicas_of(found)
        resource = self._context.kinds.find(owner["apiVersion"], owner["kind"])
        if resource is None:
            raise _CannotCountError(f'no matches for kind "{owner["kind"]}"')
        try:
            scale = await self._context.client.get(
                resource, namespace, owner["name"], subresource="scale"
            )
        except ApiError as error:
            if not error.is_not_found:
                raise
            text = f"{resource.qualified} does not implement the scale subresource"
            raise _CannotCountError(text) from None
        return owner["uid"], int((scale.get("spec") or {}).get("replicas") or 0)

    def _record_event(self, budget: Object, type_: str, reason: str, text: str) -> None:
        reference = object_reference(budget, PODDISRUPTIONBUDGETS)
        self._context.emit(Emit(reference, type_, reason, text))


def _counted_part(pod: Object) -> tuple[Any, ...]:
    """The fields of a pod that budgets depend on."""
    conditions = (pod.get("status") or {}).get("conditions") or ()
    ready = [c.get("status") for c in conditions if c.get("type") == "Ready"]
    return ready, labels_of(pod), is_deleting(pod), controller_of(pod)


CONTROLLER = ControllerRecord(
    "disruption",
    BudgetLoop,
    informers=(PODDISRUPTIONBUDGETS, PODS, *_SCALED),
    events=("NoPods", "CalculateExpectedPodCountFailed", "NotDeleted"),
    event_source="controllermanager",
)
