"""Measures the resource usage of a node's pods, for ``kubectl top`` and autoscalers."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.core.stats import Program, Rates, summary
from podwire.emulator.base.usage import resident_bytes

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.emulator.base.clock import Clock


class Meter:
    """The pods of built-in images share the node's process.

    Its CPU time is measured for each of them.  Of its memory, files belong to the pod that
    has them; what else has come since the kubelet's start is divided equally.  Real programs are
    measured by the kernel.
    """

    def __init__(self, node_name: str, clock: Clock, workers: Mapping[str, PodWorker]) -> None:
        self._node_name = node_name
        self._clock = clock
        self._workers = workers
        self._rates = Rates()
        self._started_at = clock.time()
        self._cpu_before_s = time.process_time()
        self._memory_before = resident_bytes()

    def note(self) -> None:
        """Remember the totals of now; rates are counted from them."""
        programs = (self._program(each, 0) for each in self._containers())
        self._rates.note((self._node(0), *programs), self._clock.time())

    def summary(self) -> dict[str, Any]:
        """The answer of ``/stats/summary``."""
        return summary(self._node_name, self._rates, *self.totals(), self._clock.time())

    def totals(self) -> tuple[Program, list[tuple[dict[str, str], dict[str, Program]]]]:
        """Return the node's usage, and each pod's reference and the usage of its containers."""
        running = [*self._containers()]
        resident = resident_bytes()
        grown = resident - self._memory_before - sum(c.files.memory() for c in running)
        share = max(0, grown) // max(1, len(running))
        pods = [
            (
                {"name": worker.pod.name, "namespace": worker.pod.namespace, "uid": worker.pod.uid},
                {name: self._program(each, share) for name, each in worker.containers.items()},
            )
            for worker in self._workers.values()
        ]
        return self._node(resident), pods

    def _containers(self) -> Iterator[Container]:
        for worker in self._workers.values():
            yield from worker.containers.values()

    def _program(self, container: Container, memory: int) -> Program:
        return Program(container.container_id, container.started_at, *container.used(memory))

    def _node(self, memory: int) -> Program:
        used_s = time.process_time() - self._cpu_before_s
        return Program("", self._started_at, used_s, memory)
