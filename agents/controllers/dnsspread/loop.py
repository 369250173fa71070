"""Deletes a DNS pod when its replacement can run on a second node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.dnsspread.core import (
    DEPLOYMENT,
    NAMESPACE,
    Snapshot,
    is_dns_pod,
    is_spread,
    pod_to_move,
)
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Delete, Emit
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.meta import object_reference, uid_of
from podwire.emulator.kube.client.resource import DEPLOYMENTS, NODES, PODDISRUPTIONBUDGETS, PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

REASON: Final = "SpreadingDNS"
# Other pods can make room at any time.  Polling costs less than a decision for each of them.
RECHECK_S: Final = 10.0


class DnsSpreadLoop:
    """There is one key: the Deployment."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._deleted: set[str] = set()
        self._queue = context.queue(self._reconcile)
        context.informer(NODES).add_handler(adds_to(self._queue, lambda _: DEPLOYMENT))
        context.informer(PODS).add_handler(self._on_pod)

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is not None and is_dns_pod(new):
            self._queue.add(DEPLOYMENT)

    async def _reconcile(self, _: str) -> float | None:
        context = self._context
        pods = context.informer(PODS).lister
        if is_spread(pods.list(NAMESPACE)):
            self._deleted.clear()
            return None
        cluster = Snapshot(
            context.informer(DEPLOYMENTS).lister.get(NAMESPACE, DEPLOYMENT),
            pods.list(),
            context.informer(NODES).lister.list(),
            context.informer(PODDISRUPTIONBUDGETS).lister.list(NAMESPACE),
        )
        if (pod := pod_to_move(cluster, self._deleted, context.rng)) is not None:
            await context.do(Delete.of(PODS, pod))
            self._deleted.add(uid_of(pod))
            message = f"Both DNS pods are on {pod['spec']['nodeName']}; moving one to another node"
            await context.do(Emit(object_reference(pod, PODS), "Normal", REASON, message))
        return RECHECK_S


CONTROLLER = ControllerRecord(
    "dns-spread",
    DnsSpreadLoop,
    informers=(DEPLOYMENTS, NODES, PODDISRUPTIONBUDGETS, PODS),
    events=(REASON,),
)
