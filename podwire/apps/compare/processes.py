"""Runs the scenario on a cluster of processes, and measures the effect of CPU starvation."""

from __future__ import annotations

import asyncio
import os
import random
import signal
import time
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.cluster import Layout, MeasuredCluster
from podwire.apps.compare.scenario import PAUSE_S, run_scenario

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.apps.compare.scenario import Pace, Values
    from podwire.apps.compare.variants import Variant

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
        layout = Layout(nodes, racks, last_joins_later=True)
        async with MeasuredCluster(variant, layout, seed) as cluster:
            await cluster.add_loss(loss_percent)
            found = await run_scenario(cluster, pace, report)
            if pace.starve_s:
                report("starving some nodes of CPU time")
                alarms = await _false_alarms(cluster, pace.starve_s, random.Random(seed))
                found = {**found, "alarms": [alarms]}
            return found

    return asyncio.run(run())


async def _false_alarms(cluster: MeasuredCluster, seconds: float, rng: random.Random) -> int:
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
