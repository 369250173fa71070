"""Which pods of a node report a status before they have started."""

from __future__ import annotations

import asyncio

from podwire.agents.kubelet.status_sender import FirstStatuses
from podwire.emulator.net.sim.world import World, simulate


async def pods_that_tell(answer_s: float, start_s: float) -> int:
    """Start 20 pods concurrently, and count those that send a status before they run."""
    statuses = FirstStatuses()
    told = 0

    async def pod() -> None:
        nonlocal told
        started = asyncio.Event()
        asyncio.get_running_loop().call_later(start_s, started.set)
        if await statuses.wait(started):
            told += 1
            await asyncio.sleep(answer_s)
            statuses.answer_s = answer_s
            statuses.turn.release()

    async with asyncio.TaskGroup() as group:
        for _ in range(20):
            group.create_task(pod())
    assert not statuses.turn.locked()
    return told


def told(answer_s: float, start_s: float) -> int:
    async def scenario(_: World) -> int:
        return await pods_that_tell(answer_s, start_s)

    return simulate(scenario, seed=1)


def test_each_pod_sends_its_first_status_to_a_fast_api_server() -> None:
    assert told(answer_s=0.0005, start_s=0.001) == 20


def test_a_busy_api_server_gets_most_pod_statuses_only_once_they_run() -> None:
    assert told(answer_s=0.2, start_s=0.3) <= 2


def test_slow_starting_pods_also_send_their_first_status_to_a_busy_api_server() -> None:
    assert told(answer_s=0.05, start_s=60) == 20


def test_a_removed_pod_does_not_block_the_queue() -> None:
    async def scenario(_: World) -> None:
        statuses = FirstStatuses()
        assert await statuses.wait(asyncio.Event())
        waiting = [asyncio.create_task(statuses.wait(asyncio.Event())) for _ in range(3)]
        await asyncio.sleep(1)
        waiting[0].cancel()
        waiting[2].cancel()
        await asyncio.sleep(0)
        statuses.turn.release()
        assert await waiting[1]
        statuses.turn.release()
        assert not statuses.turn.locked()

    simulate(scenario, seed=1)
