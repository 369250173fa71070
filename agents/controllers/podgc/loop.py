"""Deletes pods whose node does not exist, and finished pods beyond a limit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.podgc.core import remove_orphan, remove_surplus
from podwire.agents.controllers.shared.core.pods import NODE_INDEX, by_node, is_finished
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import NODES, PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

FINISHED_INDEX = "finished"


class PodGcLoop:
    """A queue of nodes that are gone, and one whose only key represents all finished pods."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._quarantine_s = context.config.pod_gc_quarantine_s
        self._threshold = context.config.terminated_pod_threshold
        self._nodes = context.informer(NODES)
        self._pods = context.informer(PODS)
        self._pods.add_index(NODE_INDEX, by_node)
        self._pods.add_index(FINISHED_INDEX, lambda pod: ("yes",) if is_finished(pod) else ())
        # node name -> when it was first missed
        self._missing: dict[str, float] = {}
        self._orphans = context.queue(self._collect_orphans)
        finished = context.queue(self._collect_finished, "finished")
        self._nodes.add_handler(self._on_node)
        self._pods.add_handler(self._on_pod)
        finished.add("finished pods")

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is not None:
            self._missing.pop(name_of(new), None)
        elif old is not None and self._pods.lister.by_index(NODE_INDEX, name_of(old)):
            self._orphans.add(name_of(old))

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        for node in by_node(new) if new is not None else ():
            if self._nodes.lister.get("", node) is None:
                self._orphans.add(node)

    async def _collect_orphans(self, node: str) -> float | None:
        pods = self._pods.lister.by_index(NODE_INDEX, node)
        if not pods or self._nodes.lister.get("", node) is not None:
            self._missing.pop(node, None)
            return None
        now = self._context.clock.monotonic()
        left_s = self._missing.setdefault(node, now) + self._quarantine_s - now
        if left_s > 0:
            return left_s
        try:
            # The watch may be behind; the API server is asked before pods are taken away.
            await self._context.client.get(NODES, "", node)
        except ApiError as error:
            if not error.is_not_found:
                raise
        else:
            return self._quarantine_s
        for pod in pods:
            self._context.log.info(
                "pod %s: node %s no longer exists, deleting the pod", key_of(pod), node
            )
            await self._context.carry_out(remove_orphan(pod, self._context.now()))
        return None

    async def _collect_finished(self, _: str) -> float | None:
        finished = self._pods.lister.by_index(FINISHED_INDEX, "yes")
        return await self._context.carry_out(remove_surplus(finished, self._threshold))


CONTROLLER = ControllerRecord("pod-garbage-collector", PodGcLoop, informers=(NODES, PODS))
