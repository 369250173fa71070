"""Turns the options of a comparison on topologies into its runs."""

from __future__ import annotations

import functools
import itertools
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.compare.options import check_run_count
from podwire.apps.compare.topology.core.results import Condition
from podwire.apps.compare.topology.runs import Job
from podwire.apps.compare.topology.schedule import Schedule, read_schedule
from podwire.apps.compare.variants import find
from podwire.cluster.spec.conflicts import (
    ignored_costs,
    one_way_links,
    unused_measurements,
)
from podwire.cluster.spec.topology_field import BY_DISTANCE, read_graph_file
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.base.text.printable import printable
from podwire.emulator.net.graphs.file_format import parse_latency
from podwire.emulator.net.graphs.graph import MAX_NODES
from podwire.emulator.net.graphs.shapes import RANDOM, build

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.compare.sweeps import Combination
    from podwire.emulator.net.graphs.graph import Graph

# A phase shorter than a second has too few packets; one hour takes minutes in virtual time.
MIN_PHASE_S: Final = 1.0
MAX_PHASE_S: Final = 3600.0


class Topology(NamedTuple):
    """A topology of one size; only that of a file has a ``fixed`` graph."""

    name: str
    nodes: int
    fixed: Graph | None = None
    path: str = ""

    def graph(self, seed: int) -> Graph:
        """Return the graph for a seed, which is the same for all networks; raises UsageError."""
        return self.fixed or build(self.name, self.nodes, seeded_rng(seed, "topology"))

    def with_distances(self) -> Topology:
        """Return the topology with the latencies of its file's coordinates; raises UsageError."""
        if not self.path:
            raise UsageError(
                f"--latency {BY_DISTANCE}: the shape {self.name} has no coordinates; use only "
                "--topology-file, with GML or GraphML"
            )
        graph = read_graph_file(self.path, by_distance=True)
        return self._replace(name=f"{self.name}+{BY_DISTANCE}", fixed=graph)


def named_topologies(names: str, sizes: Sequence[int]) -> list[Topology]:
    """Parse ``--topology``; raises UsageError."""
    for field, equals, value in (name.partition("=") for name in names.split(",")):
        if equals and field in ("loss", "latency", "seed"):
            raise UsageError(
                f"--topology: here, commas separate shapes; use --{field} {printable(value)}"
            )
    found = [Topology(name, size) for name in dict.fromkeys(names.split(",")) for size in sizes]
    try:
        for topology in found:
            topology.graph(seed=0)
    except UsageError as error:
        raise UsageError(f"--topology: {error}") from None
    return found


def file_topologies(paths: Sequence[str]) -> list[Topology]:
    """Read the files of ``--topology-file``; raises UsageError."""
    found: dict[str, Topology] = {}
    for path in dict.fromkeys(paths):
        graph = read_graph_file(path)
        if graph.nodes > MAX_NODES:
            raise UsageError(
                f"{printable(path)}: a comparison has at most {MAX_NODES} nodes, got {graph.nodes}"
            )
        name = f"file:{printable(Path(path).name)}"
        if name in found:
            raise UsageError(
                f"--topology-file: the results of two files would both be called {name}; rename one"
            )
        found[name] = Topology(name, graph.nodes, graph, path)
    return list(found.values())


def parse_latencies(text: str) -> list[float | None]:
    """Parse ``--latency`` into milliseconds, with None for "distance"; raises UsageError."""

    def parse(word: str) -> float | None:
        return None if word == BY_DISTANCE else round(1000 * parse_latency(word), 6)

    try:
        return [*dict.fromkeys(map(parse, text.split(",")))]
    except UsageError as error:
        hint = f"for delays from a file's coordinates, use --latency {BY_DISTANCE}"
        raise UsageError(f"--{error}; {hint}") from None


def parse_phase(option: str, text: str) -> float:
    """Parse ``--settle`` or ``--duration`` into seconds; raises UsageError."""
    seconds = parse_duration_s(text)
    if seconds is None or not MIN_PHASE_S <= seconds <= MAX_PHASE_S:
        raise UsageError(f"{option} must be a time from 1s to 1h, such as 30s, got {text!r}")
    return round(seconds, 6)


def read_schedules(sources: Sequence[str], duration_s: float) -> list[Schedule]:
    """Read the values of ``--schedule``, without repetitions; raises UsageError."""
    schedules = (read_schedule(source, duration_s) for source in sources)
    return list({schedule.name: schedule for schedule in schedules}.values())


def _check_schedules(jobs: Sequence[Job]) -> None:
    """Raise UsageError if a schedule names a node or link that one of the graphs lacks."""
    for job in {(job.graph, job.condition.schedule): job for job in jobs}.values():
        try:
            if job.schedule is not None:
                job.schedule.effects(job.graph)
        except UsageError as error:
            name = job.condition.topology
            seed = f" with seed {job.seed}" if name.startswith(RANDOM) else ""
            raise UsageError(f"--schedule on {name}{seed}: {error}") from None


def graph_warnings(jobs: Sequence[Job]) -> list[str]:
    """Return the warnings about one-way links, and about costs and measurements without effect."""
    graphs = {
        (job.condition.network, job.condition.fields): job.graph for job in jobs if job.graph.costs
    }
    found = [ignored_costs(find(*variant).network, graph) for variant, graph in graphs.items()]
    found += [unused_measurements(job.graph, printable(job.topology_file)) for job in jobs]
    found += [one_way_links(job.graph) for job in jobs]
    return [*dict.fromkeys(filter(None, found))]


def plan_jobs(
    *,
    clocks: Sequence[str],
    topologies: Sequence[Topology],
    losses: Sequence[int],
    latencies_ms: Sequence[float | None],
    networks: Sequence[tuple[str, Combination]],
    settle_s: float,
    duration_s: float,
    seeds: range,
    schedules: Sequence[Schedule] = (),
) -> list[Job]:
    """Return a job for each combination and seed; raises UsageError."""
    count = len(clocks) * len(topologies) * len(losses) * len(latencies_ms) * len(networks)
    check_run_count(count * max(1, len(schedules)) * (seeds.stop - seeds.start))
    graph_of = functools.cache(Topology.graph)
    with_distances = functools.cache(Topology.with_distances)
    jobs = []
    timetables: list[Schedule | None] = [*schedules] if schedules else [None]
    combinations = itertools.product(clocks, topologies, timetables, losses, latencies_ms, networks)
    for clock, given, schedule, loss, latency_ms, (network, fields) in combinations:
        by_distance = latency_ms is None
        topology = with_distances(given) if by_distance else given
        condition = Condition(
            topology=topology.name,
            nodes=topology.nodes,
            loss_percent=loss,
            latency_ms=latency_ms or 0.0,
            measured_with=clock,
            settle_s=settle_s,
            duration_s=duration_s,
            network=network,
            fields=fields,
            schedule="" if schedule is None else schedule.name,
        )
        jobs += [
            Job(condition, seed, graph_of(topology, seed), schedule, topology.path, by_distance)
            for seed in seeds
        ]
    _check_schedules(jobs)
    return jobs
