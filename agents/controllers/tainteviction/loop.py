"""Deletes pods from nodes whose NoExecute taints they tolerate no longer."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.pods import NODE_INDEX, by_node, is_finished
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.agents.controllers.tainteviction.core import (
    cancellation,
    eviction_delay,
    no_execute_taints,
    plan_eviction,
)
from podwire.emulator.base.silence import format_left
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import is_deleting, key_of, uid_of
from podwire.emulator.kube.client.resource import NODES, PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


class EvictionLoop:
    """One key is one pod on a tainted node."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._nodes = context.informer(NODES)
        self._pods = context.informer(PODS)
        self._pods.add_index(NODE_INDEX, by_node)
        # pod uid -> when its time on a tainted node began
        self._since: dict[str, float] = {}
        # uids of pods whose deletion may not have shown yet
        self._deleted: set[str] = set()
        self._queue = context.queue(self._reconcile)
        self._nodes.add_handler(self._on_node)
        self._pods.add_handler(self._on_pod)

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        if no_execute_taints(old) != no_execute_taints(new):
            node = new if new is not None else old
            assert node is not None
            for pod in self._pods.lister.by_index(NODE_INDEX, name_of(node)):
                self._queue.add(key_of(pod))

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            assert old is not None
            self._since.pop(uid_of(old), None)
            self._deleted.discard(uid_of(old))
        elif uid_of(new) in self._since or no_execute_taints(self._node_of(new)):
            self._queue.add(key_of(new))

    def _node_of(self, pod: Object) -> Object | None:
        return self._nodes.lister.get("", pod["spec"].get("nodeName", ""))

    async def _reconcile(self, key: str) -> float | None:
        pod = self._pods.lister.get_by_key(key)
        if pod is None or is_deleting(pod) or is_finished(pod) or uid_of(pod) in self._deleted:
            return None
        context, uid = self._context, uid_of(pod)
        now = context.clock.monotonic()
        taints = no_execute_taints(self._node_of(pod))
        delay = eviction_delay(pod["spec"].get("tolerations") or (), taints)
        if delay is None:
            if self._since.pop(uid, None) is not None:
                context.emit(cancellation(pod))
            return None
        if delay and uid not in self._since:
            context.log_event(
                "eviction scheduled",
                f"{key} on {pod['spec']['nodeName']}; its toleration expires in "
                f"{format_left(delay)}, then the pod is deleted",
            )
        left_s = self._since.setdefault(uid, now) + delay - now
        if left_s > 0:
            return left_s
        await context.carry_out(plan_eviction(pod, context.now()))
        self._since.pop(uid, None)
        if self._pods.lister.get_by_key(key) is not None:
            self._deleted.add(uid)
        return None


CONTROLLER = ControllerRecord(
    "taint-eviction",
    EvictionLoop,
    informers=(NODES, PODS),
    workers=8,
    events=("TaintManagerEviction",),
)
