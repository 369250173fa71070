"""Keeps one pod of each DaemonSet on every eligible node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire import features
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Emit, Patch, replacing, soonest
from podwire.agents.controllers.shared.core.claims import (
    OWNER_INDEX,
    by_controller,
    owner_key,
    selector_of,
)
from podwire.agents.controllers.shared.core.revisions import REVISION_HASH, revision_actions
from podwire.agents.controllers.shared.owned_pods import POD_EVENTS, OwnedPods
from podwire.agents.controllers.shared.owned_revisions import claim_revisions
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.meta import (
    is_deleting,
    key_of,
    labels_of,
    object_reference,
    uid_of,
)
from podwire.emulator.kube.client.resource import CONTROLLERREVISIONS, DAEMONSETS, NODES, PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.daemonset import core
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
else:
    core = features.deferred("agents.controllers.daemonset.core")


class DaemonSetLoop:
    """One key is one DaemonSet."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._sets = context.informer(DAEMONSETS)
        self._nodes = context.informer(NODES)
        self._revisions = context.informer(CONTROLLERREVISIONS)
        self._revisions.add_index(OWNER_INDEX, by_controller)
        self._queue = context.queue(self._reconcile)
        self._pods = OwnedPods(context, DAEMONSETS, self._queue)
        # By the keys of DaemonSets.
        self._backoffs: dict[str, core.FailureBackoff] = {}
        self._sets.add_handler(adds_to(self._queue))
        self._nodes.add_handler(self._on_node)
        self._revisions.add_handler(self._on_revision)

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        if old is not None and new is not None and _placing_part(old) == _placing_part(new):
            return
        for ds in self._sets.lister.list():
            self._queue.add(key_of(ds))

    def _on_revision(self, event: str, old: Object | None, new: Object | None) -> None:
        obj = new if new is not None else old
        if obj is not None and (key := owner_key(obj, DAEMONSETS)) is not None:
            self._queue.add(key)

    async def _reconcile(self, key: str) -> float | None:
        ds = self._sets.lister.get_by_key(key)
        selector = selector_of(ds) if ds else None
        if ds is None or selector is None:
            self._backoffs.pop(key, None)
            return None
        context, now = self._context, self._context.now()
        settled = self._pods.settled(ds)
        mine = await self._pods.claim(ds, selector)
        hash_ = core.daemon_hash(ds)
        nodes = self._nodes.lister.list()
        retry_s = None
        if settled and not is_deleting(ds):
            revisions = await claim_revisions(context, ds, DAEMONSETS, selector)
            used = [labels_of(pod).get(REVISION_HASH, "") for pod in mine]
            for action in revision_actions(ds, DAEMONSETS, revisions, used, hash_):
                await context.do(action)
            retry_s = await self._manage(ds, nodes, mine, hash_, now)
        status, again_s = core.daemonset_status(ds, nodes, mine, hash_, now)
        known = ds.get("status") or {}
        if {**known, **status} != known or status.keys() != known.keys() - {"collisionCount"}:
            if "collisionCount" in known:
                status["collisionCount"] = known["collisionCount"]
            await context.do(Patch.status(DAEMONSETS, ds, replacing(known, status)))
        return soonest(again_s, retry_s)

    async def _manage(
        self, ds: Object, nodes: list[Object], pods: list[Object], hash_: str, now: float
    ) -> float | None:
        """Create and delete pods; return when a failed pod that is kept may be replaced."""
        generation = uid_of(ds), ds["metadata"].get("generation")
        backoff = self._backoffs.get(key_of(ds))
        if backoff is None or backoff.generation != generation:
            backoff = self._backoffs[key_of(ds)] = core.FailureBackoff(generation)
        plan, retry_s = backoff.delay(core.plan_daemons(ds, nodes, pods, hash_, now), now)
        for pod in plan.failed:
            where = pod["spec"].get("nodeName", "")
            text = f"Found failed daemon pod {key_of(pod)} on node {where}, will try to kill it"
            reference = object_reference(ds, DAEMONSETS)
            await self._context.do(Emit(reference, "Warning", "FailedDaemonPod", text))
        if plan.delete:
            await self._pods.delete(ds, plan.delete)
        if plan.create_on:
            new = [core.daemon_pod(ds, node, hash_, self._context.rng) for node in plan.create_on]
            await self._pods.create(ds, new)
        return retry_s


def _placing_part(node: Object) -> tuple[Any, ...]:
    """The fields of a node that decide whether it gets a daemon pod."""
    spec = node.get("spec") or {}
    return labels_of(node), spec.get("taints"), spec.get("unschedulable")


CONTROLLER = ControllerRecord(
    "daemonset",
    DaemonSetLoop,
    informers=(DAEMONSETS, NODES, PODS, CONTROLLERREVISIONS),
    workers=2,
    events=(*POD_EVENTS, "FailedDaemonPod"),
)
