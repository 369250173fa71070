"""Runs the scenario on a cluster of processes, and measures the effect of CPU starvation."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import random
import signal
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.clock import real_clock
from podwire.emulator.compare.cluster import Cluster
from podwire.emulator.compare.scenario import PAUSE_S, run_scenario
from podwire.emulator.testing.backends.processes import Processes

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from podwire.emulator.compare.scenario import Pace, Values
    from podwire.emulator.compare.variants import Variant

# A starved node alternates between running and being stopped, for times in these ranges.
RUN_S: Final = (0.01, 0.5)
STOP_S: Final = (0.5, 7.0)
POLL_S: Final = 0.25


def run_with_processes(
    variant: Variant,
    pace: Pace,
    *,
    nodes: int,
    loss_percent: int,
    seed: int,
    report: Callable[[str], None],
    racks: int = 0,
) -> Values:
    """Run the scenario on a temporary cluster."""

    async def run() -> Values:
        report("starting nodes")
        async with process_cluster(variant, nodes=nodes, seed=seed, racks=racks) as cluster:
            await cluster.prepare(loss_percent)
            found = await run_scenario(cluster, pace, report)
            if pace.starve_s:
                report("starving some nodes of CPU time")
                alarms = await _false_alarms(cluster, pace.starve_s, random.Random(seed))
                found = {**found, "alarms": [alarms]}
            return found

    return asyncio.run(run())


def cluster_name() -> str:
    """Return the name of this process's temporary cluster."""
    return f"compare-{os.getpid()}"


@contextlib.asynccontextmanager
async def process_cluster(
    variant: Variant, *, nodes: int, seed: int, racks: int = 0
) -> AsyncIterator[Cluster]:
    """Run a temporary cluster of processes."""
    spec = {
        "apiVersion": "podwire.dev/v1alpha1",
        "kind": "Cluster",
        "nodes": nodes,
        "network": variant.settings,
        "controlTraffic": "emulated",
        **({"racks": racks} if racks else {}),
    }
    with tempfile.TemporaryDirectory(prefix="podwire-compare-") as folder:
        file = Path(folder, "cluster.json")
        await asyncio.to_thread(file.write_text, json.dumps(spec))
        backend = Processes(cluster_name(), [str(file)], disposable=False)
        async with Cluster(
            backend, variant, real_clock(), lambda _: random.Random(seed)
        ) as cluster:
            yield cluster


async def _false_alarms(cluster: Cluster, seconds: float, rng: random.Random) -> int:
    """Starve a third of the nodes; count how often healthy nodes lose routes to each other."""
    running = cluster.nodes[:-1]
    starved = running[: max(1, len(running) // 3)]
    healthy = running[len(starved) :]
    pods = [await cluster.add_pod(node) for node in healthy]
    lost = {(node, pod): False for node in healthy for pod in pods if pod.node != node}
    await asyncio.sleep(PAUSE_S)
    alarms = 0
    async with asyncio.TaskGroup() as group:
        pids = (cluster.machines.machine(node)["pid"] for node in starved)
        starving = [group.create_task(_starve(pid, seconds, rng)) for pid in pids]
        while not all(task.done() for task in starving):
            for pair, was_lost in lost.items():
                lost[pair] = not await cluster.has_route(*pair)
                alarms += lost[pair] and not was_lost
            await asyncio.sleep(POLL_S)
    return alarms


async def _starve(pid: int, seconds: float, rng: random.Random) -> None:
    """Let a process run only in short bursts."""
    end = time.monotonic() + seconds
    try:
        while time.monotonic() < end:
            os.kill(pid, signal.SIGSTOP)
            await asyncio.sleep(rng.uniform(*STOP_S))
            os.kill(pid, signal.SIGCONT)
            await asyncio.sleep(rng.uniform(*RUN_S))
    finally:
        os.kill(pid, signal.SIGCONT)
