"""A failure that stays in a background task fails the cluster's block."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    Work = Callable[[podwire.Cluster], Coroutine[None, None, None]]

pytestmark = pytest.mark.slow


async def failing() -> None:
    await asyncio.sleep(1)
    raise AssertionError("wrong balance")


async def missed_fault(cluster: podwire.Cluster) -> None:
    async with cluster.cut("client"):
        await asyncio.sleep(1)


async def served(cluster: podwire.Cluster) -> None:
    async with cluster.serve(failing, name="worker"):
        await asyncio.sleep(5)


async def called_in_inner_task(cluster: podwire.Cluster) -> None:
    await asyncio.gather(cluster.call(failing))


@pytest.mark.parametrize(
    ("work", "text"),
    [(missed_fault, "had no effect"), (served, "balance"), (called_in_inner_task, "balance")],
)
def test_only_a_retrieved_failure_passes(work: Work, text: str) -> None:
    async def main(*, retrieves: bool) -> None:
        async with podwire.Cluster(time="virtual", nodes=1) as cluster, cluster.session():
            task = asyncio.create_task(work(cluster))
            await asyncio.wait([task])
            if retrieves:
                assert text in str(task.exception())

    podwire.run(lambda: main(retrieves=True), time="virtual", seed=1)
    with pytest.raises(AssertionError, match=f"(?s){text}.*never awaited"):
        podwire.run(lambda: main(retrieves=False), time="virtual", seed=1)
