"""A seed gives the recorded run, in the portable order of tasks."""

from __future__ import annotations

import asyncio
import json

import pytest
from aiohttp import web

import podwire
from podwire.agents.networks import NAMES
from podwire.emulator.base import task_order
from podwire.testing.simulation.simulation import Simulation
from tests.support import recorded_runs


@pytest.mark.slow
@pytest.mark.parametrize("network", NAMES)
def test_a_seed_gives_the_recorded_packets(network: str) -> None:
    recorded = json.loads(recorded_runs.DIGESTS.read_text())
    assert recorded_runs.digest_of(network) == recorded[network], (
        "if your change is meant to alter a cluster's traffic, run 'make record-runs'; after an "
        "upgrade of Python or aiohttp, see emulator/base/task_order.py"
    )


class Transport(asyncio.Transport):
    """A connection on which nothing arrives."""

    def close(self) -> None:
        pass


async def aiohttp_starts_eagerly() -> bool:
    has_started = asyncio.Event()

    class Handler(web.RequestHandler):
        async def start(self) -> None:
            has_started.set()

    handler = Handler(web.Server(None), loop=asyncio.get_running_loop())
    handler.connection_made(Transport())
    is_eager = has_started.is_set()
    await has_started.wait()
    handler.connection_lost(None)
    return is_eager


async def iterations_of_a_late_join() -> int:
    loop = asyncio.get_running_loop()
    task = asyncio.create_task(asyncio.sleep(0))
    await task
    before = loop.iteration
    await task_order.join(task)
    return loop.iteration - before


def test_the_portable_order_lets_other_tasks_run_first() -> None:
    with Simulation(0) as simulation:
        assert not simulation.run(aiohttp_starts_eagerly())
        assert simulation.run(iterations_of_a_late_join()) == 2


@pytest.mark.slow
def test_served_code_and_real_time_keep_the_order_of_python() -> None:
    async def in_pod() -> bool:
        async with podwire.Cluster(nodes=1, time="virtual") as cluster:
            return await cluster.call(aiohttp_starts_eagerly)

    assert podwire.run(in_pod, time="virtual")
    assert asyncio.run(aiohttp_starts_eagerly())
