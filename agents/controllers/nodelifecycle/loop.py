"""Detects nodes without heartbeats, and updates their conditions, taints and pods.

A node's change or heartbeat looks at that node alone; only when one becomes Ready or NotReady,
those that are not Ready are looked at again.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.nodelifecycle.core import (
    EvictionLimiter,
    Heartbeats,
    eviction_rate,
    node_event,
    pods_not_ready,
    ready_status,
    silence,
    taint_actions,
    wants_no_execute,
)
from podwire.agents.controllers.shared.core.actions import soonest
from podwire.agents.controllers.shared.core.pods import NODE_INDEX, by_node
from podwire.agents.controllers.shared.record import ControllerRecord, Selected
from podwire.emulator.base.silence import Countdown, SilenceLog
from podwire.emulator.kube.apimachinery.objects import condition_of, name_of
from podwire.emulator.kube.client.meta import node_ips
from podwire.emulator.kube.client.resource import LEASES, NODES, PODS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

LEASE_NAMESPACE = "kube-node-lease"


class NodeLoop:
    """One key is one node, reconciled again when its grace period would end."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._timings = context.config.nodes
        self._nodes = context.informer(NODES)
        self._leases = context.informer(LEASES)
        self._pods = context.informer(PODS)
        self._pods.add_index(NODE_INDEX, by_node)
        self._heartbeats = Heartbeats(self._timings)
        self._limiter = EvictionLimiter()
        # Last Ready status acted upon, by node name.
        self._acted: dict[str, str] = {}
        # The nodes that are Ready.
        self._ready: dict[str, None] = {}
        # Those whose last status acted upon is another one.
        self._ailing: dict[str, None] = {}
        self._queue = context.queue(self._reconcile)
        self._newly_silent: list[str] = []
        self._silence = SilenceLog(
            context.log, "node grace period", "it becomes NotReady", self._newly_silent.append
        )
        self._silence_checks = context.queue(self._check_silence, "silence")
        self._nodes.add_handler(self._on_node)
        self._leases.add_handler(self._on_lease)
        self._pods.add_handler(self._on_pod)

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            assert old is not None
            self._heartbeats.forget(name_of(old))
            self._ready.pop(name_of(old), None)
            self._ailing.pop(name_of(old), None)
            if self._acted.pop(name_of(old), None) is not None:
                self._context.emit(node_event(old, "RemovingNode"))
            return
        if ready_status(new) == "True":
            if not self._ready:
                self._silence_checks.add("")
            self._ready[name_of(new)] = None
        else:
            self._ready.pop(name_of(new), None)
        self._observe(new)
        self._queue.add(name_of(new))

    def _on_lease(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            return
        node = self._nodes.lister.get("", name_of(new))
        if node is None:
            return
        was_silent = self._heartbeats.left_s(node, self._context.clock.monotonic()) <= 0
        self._observe(node)
        if was_silent:
            self._queue.add(name_of(node))

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        node = new["spec"].get("nodeName", "") if new is not None else ""
        if self._acted.get(node) == "Unknown":
            self._queue.add(node)

    def _observe(self, node: Object) -> None:
        lease = self._leases.lister.get(LEASE_NAMESPACE, name_of(node))
        self._heartbeats.observe(node, lease, self._context.clock.monotonic())

    async def _reconcile(self, name: str) -> float | None:
        node = self._nodes.lister.get("", name)
        if node is None:
            return None
        context, now = self._context, self._context.now()
        before = self._acted.get(name)
        if before is None:
            self._context.emit(node_event(node, "RegisteredNode"))
        monotonic = context.clock.monotonic()
        left_s = self._heartbeats.left_s(node, monotonic)
        if left_s <= 0:
            for action in silence(node, now):
                # The changed node causes an event, which continues with taints and pods.
                await context.do(action)
        status = ready_status(node)
        self._acted[name] = status
        if status == "True":
            self._ailing.pop(name, None)
        else:
            self._ailing[name] = None
        if status != before and "True" in (status, before):
            self._report_readiness(node)
        if before not in (None, status):
            if before == "True":
                self._context.emit(node_event(node, "NodeNotReady"))
            # The rate of evictions depends on the number of nodes that are not ready.
            for other in self._ailing:
                if other != name:
                    self._queue.add(other)
        wait_s = await self._taint(node, monotonic)
        # Once a kubelet sends heartbeats again, it also reports its pods itself.
        if (status == "Unknown" and left_s <= 0) or (status == "False" and before == "True"):
            for action in pods_not_ready(self._pods.lister.by_index(NODE_INDEX, name), now):
                await context.do(action)
        return soonest(left_s if left_s > 0 else None, wait_s)

    async def _check_silence(self, key: str) -> float | None:
        """Log the Ready nodes that have missed heartbeats; one check covers all nodes."""
        now = self._context.clock.monotonic()
        wait_s = self._silence.check(self._grace_periods(now), now)
        while self._newly_silent:
            node = self._nodes.lister.get("", self._newly_silent.pop())
            if node is not None and (notify := self._context.config.on_node_silent) is not None:
                for address in node_ips(node)[:1]:
                    await notify(name_of(node), address)
        return wait_s

    def _grace_periods(self, now: float) -> Iterator[Countdown]:
        for name in self._ready:
            if (node := self._nodes.lister.get("", name)) is not None:
                expires_at = now + self._heartbeats.left_s(node, now)
                # A kubelet sends at least five heartbeats per grace period.
                yield Countdown(name, expires_at - self._timings.monitor_grace_s / 2, expires_at)

    def _report_readiness(self, node: Object) -> None:
        condition = condition_of(node, "Ready") or {}
        if condition.get("status") == "True":
            self._context.log_event("node Ready", name_of(node))
        else:
            self._context.log_event("node NotReady", f"{name_of(node)}: {condition.get('message')}")

    async def _taint(self, node: Object, monotonic: float) -> float | None:
        """Write the taints; returns seconds until the eviction taint may be set."""
        ready = len(self._ready)
        rate = eviction_rate(self._timings, ready, len(self._nodes.lister) - ready)
        wait_s = self._limiter.wait_s(rate, monotonic) if wants_no_execute(node) else None
        actions = taint_actions(
            node, may_evict=wait_s == 0.0, in_disruption=not ready, now=self._context.now()
        )
        for action in actions:
            await self._context.do(action)
        return wait_s or None


CONTROLLER = ControllerRecord(
    "node-lifecycle",
    NodeLoop,
    informers=(NODES, PODS, Selected(LEASES, namespace=LEASE_NAMESPACE)),
    events=("RegisteredNode", "RemovingNode", "NodeNotReady"),
    event_source="node-controller",
)
