"""Programs that share a thread are charged with their own work."""

from __future__ import annotations

import asyncio
import time

from podwire.agents.kubelet.core.stats import Program, Rates, summary
from podwire.emulator.base.usage import Usage, count_tasks

BURST_S = 0.05


def burn() -> None:
    end_s = time.thread_time() + BURST_S
    while time.thread_time() < end_s:
        pass


async def test_work_counts_with_the_tasks_it_starts_and_not_with_others() -> None:
    busy, idle = Usage(), Usage()
    count_tasks(asyncio.get_running_loop())

    async def child() -> int:
        await asyncio.sleep(0)
        burn()
        return 3

    async def program() -> int:
        burn()
        return await asyncio.create_task(child())

    async def sleeper() -> None:
        await asyncio.sleep(0.01)

    others = asyncio.create_task(idle.counting(sleeper()))
    assert await busy.counting(program()) == 3
    burn()
    await others
    assert 2 * BURST_S <= busy.cpu_s < 3 * BURST_S
    assert idle.cpu_s < BURST_S


async def test_cancelling_reaches_what_is_counted() -> None:
    usage, seen = Usage(), []

    async def program() -> None:
        try:
            await asyncio.sleep(60)
        except asyncio.CancelledError:
            seen.append("cancelled")
            raise

    task = asyncio.create_task(usage.counting(program()))
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()
    assert seen == ["cancelled"]


def test_a_rate_is_that_of_the_last_seconds() -> None:
    rates = Rates()

    def program(used_s: float) -> Program:
        return Program("c", 100.0, used_s, 4096)

    assert rates.use(program(1.0), 103.0) is None
    assert rates.use(program(2.0), 110.0) == (0.2, 10.0)
    for second in range(101, 131):  # heartbeats may come often
        rates.note([program(second - 100.0)], float(second))
    assert rates.use(program(31.0), 131.0) == (1.0, 5.0)
    rates.note([], 132.0)
    assert rates.use(program(32.0), 132.0) == (1.0, 32.0)


def test_the_summary_has_no_numbers_for_what_has_just_started() -> None:
    node = Program("", 0.0, 10.0, 1 << 20)
    reference = {"name": "web", "namespace": "default", "uid": "u"}
    containers = {"old": Program("o", 0.0, 1.0, 512), "new": Program("n", 19.0, 1.0, 512)}
    found = summary("node-0", Rates(), node, [(reference, containers)], 20.0)
    assert found["node"]["cpu"]["usageNanoCores"] == 500_000_000
    (pod,) = found["pods"]
    assert [each["name"] for each in pod["containers"]] == ["old"]


def test_rates_are_measured_again_after_the_clock_was_set_back() -> None:
    rates = Rates()
    rates.note([Program("web", 30_000.0, 1.0, 0)], 30_010.0)
    rates.note([Program("web", 30_000.0, 2.0, 0)], 1000.0)
    assert rates.use(Program("web", 30_000.0, 7.0, 0), 1010.0) == (0.5, 10.0)
