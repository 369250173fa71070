"""Starts the cluster of each run on a topology, in virtual time or with processes."""

from __future__ import annotations

import asyncio
import dataclasses
import warnings
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.compare.cluster import Layout, MeasuredCluster
from podwire.apps.compare.runs import VIRTUAL_TIME, attempt, run_each
from podwire.apps.compare.topology.core.false_failures import FalseFailures
from podwire.apps.compare.topology.core.periods import always_connected
from podwire.apps.compare.topology.core.results import Result
from podwire.apps.compare.topology.experiment import Experiment
from podwire.apps.compare.topology.text import describe
from podwire.apps.compare.variants import find
from podwire.apps.compare.virtual import simulate_cluster
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.log_lines import LogLines
from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.base.user_warnings import PodwireWarning
from podwire.emulator.net.graphs.file_format import format_topology

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Sequence

    from podwire.apps.compare.runs import Failure
    from podwire.apps.compare.topology.core.results import Condition
    from podwire.apps.compare.topology.schedule import Schedule
    from podwire.emulator.net.graphs.graph import Graph

# Logs are rotated, so they are read during a run.  A node needs minutes to fill one.
READ_LOGS_EVERY_S: Final = 10.0


class Job(NamedTuple):
    """One run."""

    condition: Condition
    seed: int
    graph: Graph
    schedule: Schedule | None = None
    # The path of the graph's file, if it has one.
    topology_file: str = ""
    # Whether the latencies of the graph come from the coordinates in that file.
    by_distance: bool = False

    def impairment_fields(self) -> dict[str, str]:
        """Return the loss and latency of all links, as fields of a cluster's ``topology``."""
        loss, latency_ms = self.condition.loss_percent, self.condition.latency_ms
        fields = {"loss": str(loss)} if loss else {}
        return fields | ({"latency": f"{latency_ms:.10g}ms"} if latency_ms else {})

    def __str__(self) -> str:
        parameters = self.condition.parameters()
        omitted = ("settle_s", "duration_s")
        shown = {name: value for name, value in parameters.items() if name not in omitted and value}
        return f"{describe(shown)}, seed {self.seed}"


def run_all(jobs: Sequence[Job]) -> Generator[tuple[int, Result | Failure]]:
    """Run all jobs, and yield each one's position and result as it finishes."""
    return run_each(jobs, _attempt, lambda job: job.condition.measured_with == VIRTUAL_TIME)


def _attempt(job: Job) -> Result | Failure:
    return attempt(job, lambda report: run(job, report))


def run(job: Job, report: Callable[[str], None]) -> Result:
    """Run one job; ``report`` is called before each step."""
    report("starting nodes")
    measurement = _Measurement(job, report)
    if job.condition.measured_with == VIRTUAL_TIME:
        return measurement.in_virtual_time()
    return asyncio.run(measurement.with_processes())


class _Measurement:
    """Runs a job's experiment, and counts the false failures in the nodes' logs meanwhile."""

    def __init__(self, job: Job, report: Callable[[str], None]) -> None:
        self._job, self._report = job, report
        self._variant = find(job.condition.network, job.condition.fields)
        self._graph, self._layout = job.graph, Layout(job.graph.nodes)
        if job.schedule is None and not job.condition.is_protocol_file:
            # The cluster starts as a full mesh, with the default names.
            self._graph = dataclasses.replace(job.graph, names=())
        else:
            topology = {"text": format_topology(job.graph), **job.impairment_fields()}
            self._layout = Layout(job.graph.nodes, topology=topology)
        # None until the first fault, so that the start does not count.
        self._failures: FalseFailures | None = None

    def in_virtual_time(self) -> Result:
        async def measure(cluster: MeasuredCluster) -> Result:
            experiment = await self._prepare(cluster)
            return self._result(experiment, await experiment.measure(self._report))

        with warnings.catch_warnings():
            # The command has warned once; each cluster would do so again.
            warnings.filterwarnings("ignore", "topology: ", PodwireWarning)
            return simulate_cluster(
                self._variant, self._layout, self._job.seed, measure, self._on_log
            )

    async def with_processes(self) -> Result:
        async with MeasuredCluster(self._variant, self._layout, self._job.seed) as cluster:
            experiment = await self._prepare(cluster)
            folder = ClusterDirectory(cluster.name).path / "logs"
            logs = {name: LogLines(folder, component=name, new_only=True) for name in cluster.nodes}
            measuring = asyncio.create_task(experiment.measure(self._report), name="measure")
            try:
                while not measuring.done():
                    await asyncio.wait([measuring], timeout=READ_LOGS_EVERY_S)
                    for name, log in logs.items():
                        for line in log.read():
                            self._on_log(name, line)
            finally:
                measuring.cancel()
                await asyncio.wait([measuring])
            return self._result(experiment, measuring.result())

    async def _prepare(self, cluster: MeasuredCluster) -> Experiment:
        job, rng = self._job, seeded_rng(self._job.seed, "experiment")
        experiment = Experiment(cluster, self._graph, job.condition, job.schedule, rng)
        await experiment.prepare()
        if event := self._variant.network.failure_event:
            silenced = set() if job.schedule is None else job.schedule.daemon_nodes(job.graph)
            self._failures = FalseFailures(event, always_connected(experiment.periods, silenced))
        return experiment

    def _on_log(self, component: str, message: str) -> None:
        if self._failures is not None and component in self._graph.numbers:
            self._failures.add(self._graph.numbers[component], message)

    def _result(self, experiment: Experiment, values: dict[str, float]) -> Result:
        if self._failures is not None:
            values["false_failures"] = self._failures.count()
        job, timeline = self._job, tuple(experiment.timeline)
        return Result(job.condition, job.seed, len(job.graph.links), values, timeline)
