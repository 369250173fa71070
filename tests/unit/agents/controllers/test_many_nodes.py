"""A node's heartbeat or change costs informers and node lifecycle the same in a larger cluster."""

from __future__ import annotations

import contextlib
import logging
import random
from types import SimpleNamespace
from typing import Any

from podwire.agents.controllers.config import NodeTimings
from podwire.agents.controllers.nodelifecycle.loop import LEASE_NAMESPACE, NodeLoop
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.reflector import Changes
from podwire.emulator.kube.client.resource import LEASES, NODES, PODS
from tests.support.operations import executed_lines


class Cluster:
    """The controller's context: real informers without a server."""

    def __init__(self, nodes: int) -> None:
        self.config = SimpleNamespace(nodes=NodeTimings())
        self.log = logging.getLogger("test")
        self.clock = SimpleNamespace(monotonic=self.now)
        client = SimpleNamespace(rng=random.Random(1))
        self.informers = {each: Informer(client, each) for each in (NODES, LEASES, PODS)}
        self.informer = self.informers.__getitem__
        self.queued: list[str] = []
        self.done: list[object] = []
        NodeLoop(self)
        for number in range(nodes):
            self.report(f"node-{number}", "True", 1)
        self.work()
        self.done.clear()

    def now(self) -> float:
        return 0.0

    def queue(self, reconcile: Any, name: str = "") -> object:
        if name == "silence":  # runs on a timer, not for each report
            return SimpleNamespace(add=lambda key: None)
        self.reconcile = reconcile
        return SimpleNamespace(add=self.queued.append)

    def emit(self, *what: object) -> None:
        pass

    log_event = emit

    async def do(self, action: object) -> None:
        self.done.append(action)

    def report(self, name: str, ready: str, version: int) -> None:
        """What a kubelet and its pod write."""
        meta = {"name": name, "uid": name, "resourceVersion": str(version)}
        status = {"conditions": [{"type": "Ready", "status": ready}]}
        spaced = {**meta, "namespace": LEASE_NAMESPACE}
        for resource, obj in (
            (NODES, {"metadata": meta, "spec": {}, "status": status}),
            (LEASES, {"metadata": spaced, "spec": {"renewTime": str(version)}}),
            (PODS, {"metadata": spaced, "spec": {"nodeName": name}, "status": {}}),
        ):
            self.informers[resource]._change(Changes([("MODIFIED", obj)]))

    def work(self) -> None:
        while self.queued:
            with contextlib.suppress(StopIteration):
                self.reconcile(self.queued.pop()).send(None)


def cost_of_a_report(nodes: int, ready: str) -> tuple[int, int]:
    """Lines that are executed, and objects that are written."""
    cluster = Cluster(nodes)
    lines = executed_lines(lambda: (cluster.report("node-7", ready, 2), cluster.work()))
    return lines, len(cluster.done)


def test_a_heartbeat_costs_the_same_among_ten_times_as_many_nodes() -> None:
    (few, _), (many, written) = (cost_of_a_report(nodes, "True") for nodes in (20, 200))
    assert not written
    assert many < 1.1 * few


def test_a_not_ready_node_costs_the_same_among_ten_times_as_many_nodes() -> None:
    (few, written), (many, _) = (cost_of_a_report(nodes, "False") for nodes in (20, 200))
    assert written
    assert many < 1.1 * few
