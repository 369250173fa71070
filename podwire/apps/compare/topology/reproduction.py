"""Formats the commands that start the cluster of a run with a bad result."""

from __future__ import annotations

import json
import math
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.topology.schedule import arguments_of
from podwire.apps.compare.variants import find, known
from podwire.cluster.spec.topology_field import BY_DISTANCE
from podwire.emulator.base.commands import Command
from podwire.emulator.net.graphs.shapes import RANDOM

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.compare.topology.core.results import Condition, Result
    from podwire.apps.compare.topology.runs import Job

MAX_SHOWN: Final = 5
# The commands must not inject faults into a cluster that the user already has.
CLUSTER: Final = "compared"


def advice_lines(jobs: Sequence[Job], results: Sequence[Result]) -> list[str]:
    """Return the commands for the first bad run of each condition."""
    by_run = {(job.condition, job.seed): job for job in jobs}
    bad: dict[Condition, tuple[Job, str]] = {}
    for result in results:
        job = by_run[result.condition, result.seed]
        if problem := _problem(job, result):
            bad.setdefault(job.condition, (job, problem))
    lines = []
    for job, problem in [*bad.values()][:MAX_SHOWN]:
        name = job.condition.network
        # Such as Calico's route reflectors; see ``Network.prepare_comparison``.
        is_variant = name in known() and name != find(name).settings["type"]
        caveat = f", without the resources that configure {name}" if is_variant else ""
        lines += ["", f"{job}: {problem}. To start this cluster{caveat}:"]
        lines += [f"  {command}" for command in commands(job)]
    if len(bad) > MAX_SHOWN:
        lines += ["", f"and {len(bad) - MAX_SHOWN} more; compare fewer networks to see them"]
    return lines


def _problem(job: Job, result: Result) -> str:
    if math.isinf(result.values["recovery_s"]):
        if job.schedule is None and result.values.get("delivered_percent") == 100:
            return "all pods reach each other, but only after --settle"
        return "some pods do not reach each other"
    if result.timeline and result.timeline[-1].looping_percent:
        return "a routing loop remains"
    is_lossy = job.condition.loss_percent or any(e.loss for e in job.graph.impairments.values())
    if job.schedule is None and not is_lossy and result.values.get("delivered_percent", 100) < 100:
        return "echoes are lost after the recovery"
    return ""


def commands(job: Job) -> list[str]:
    """Return ``podwire up``, and a command for each fault that lasts until the end."""
    condition = job.condition
    settings = find(condition.network, condition.fields).settings
    network = settings["type"]
    words = ["-d", f"--network={network}", *_topology_options(job)]
    if len(settings) > 1:
        document = json.dumps({"network": settings}, default=str)
        up = Command("podwire up", (*words, "-"), CLUSTER)
        lines = [f"{Command('printf', ('%s', document))} | {up}"]
    else:
        lines = [str(Command("podwire up", (*words,), CLUSTER))]
    entries = () if job.schedule is None else job.schedule.entries
    for entry in sorted(entries, key=lambda each: each.at_s):
        if math.isinf(entry.ends_s):
            lines.append(str(Command(f"podwire {entry.kind}", (*arguments_of(entry),), CLUSTER)))
    return lines


def _topology_options(job: Job) -> list[str]:
    condition = job.condition
    if job.topology_file:
        words, parts = [f"--topology-file={job.topology_file}"], []
        if job.by_distance:
            parts.append(f"latency={BY_DISTANCE}")
    else:
        words, parts = [f"--nodes={condition.nodes}"], [condition.topology]
        if condition.topology.startswith(RANDOM):
            parts.append(f"seed={job.seed}")
    parts += [f"{name}={value}" for name, value in job.impairment_fields().items()]
    return [*words, f"--topology={','.join(parts)}"] if parts else words
