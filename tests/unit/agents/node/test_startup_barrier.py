"""A node reads its peers on request, and reports when it has."""

from __future__ import annotations

import asyncio

from podwire.agents.node.startup_barrier import StartupBarrier


async def test_the_barrier_waits_for_all_readers() -> None:
    gathering, steps = StartupBarrier(is_over=False), []

    async def read(turns: int) -> None:
        async with gathering.reading_nodes():
            for _ in range(turns):
                await asyncio.sleep(0)
            steps.append(f"read {turns}")

    readers = asyncio.gather(read(0), read(5))
    for _ in range(10):
        await asyncio.sleep(0)
    steps.append("told")
    await gathering.end()
    assert steps == ["told", "read 0", "read 5"]
    await readers
