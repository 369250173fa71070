"""Each instance of served code has separate thread pools, and its threads stop with it."""

from __future__ import annotations

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any
from unittest.mock import ANY

import anyio.to_thread
import pytest

import podwire
from podwire.testing.instances.instance import Instance
from podwire.testing.serving.teardown import unwind
from podwire.testing.serving.threads import threads_in_pods
from tests.e2e.testing.test_served_life import TICK_S
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning"),
    pytest.mark.parametrize("mode", ["real", "virtual"]),
]

POOL = ThreadPoolExecutor(1)


async def in_shared_pool(job: Callable[[], object]) -> object:
    return await asyncio.get_running_loop().run_in_executor(POOL, job)


async def in_new_thread(job: Callable[[], object]) -> None:
    threading.Thread(target=job).start()


POOLS = [asyncio.to_thread, anyio.to_thread.run_sync, in_shared_pool]


@pytest.mark.parametrize("call", POOLS)
def test_a_busy_pod_takes_no_threads_from_another(mode: Any, call: Any) -> None:
    async def main() -> None:
        busy, other = Instance("default", "a", ANY), Instance("default", "b", ANY)
        done = threading.Event()
        with threads_in_pods():
            jobs = [asyncio.create_task(call(done.wait), context=busy.context()) for _ in range(41)]
            try:
                job = asyncio.create_task(call(podwire.current_pod), context=other.context())
                assert await asyncio.wait_for(job, 30) == "b"
            finally:
                done.set()
                await asyncio.gather(*jobs)
                for each in (busy, other):
                    each.kill()
                    await unwind(each)

    podwire.run(main, time=mode)


@pytest.mark.parametrize("call", [*POOLS, in_new_thread])
def test_a_thread_freezes_and_dies_with_its_pod(mode: Any, call: Any) -> None:
    lock, ticks = threading.Lock(), list[None]()
    late = 1 if mode == "real" else 0

    def work() -> None:
        with lock:
            while True:
                ticks.append(None)
                time.sleep(TICK_S)

    async def main() -> None:
        instance = Instance("default", "a", ANY)
        with threads_in_pods():
            task = asyncio.create_task(call(work), context=instance.context())
            try:
                for stop in (instance.freeze, instance.kill):
                    ticks.clear()
                    await until(lambda: len(ticks) > 2)
                    stop()
                    ticks.clear()
                    await asyncio.sleep(10 * TICK_S)
                    assert len(ticks) <= late
                    assert lock.locked()
                    instance.resume()
            finally:
                instance.kill()
                await unwind(instance)
            await until(lambda: not lock.locked())
            assert len(ticks) <= late
            assert task.done()

    podwire.run(main, time=mode)


def test_a_pod_chooses_only_its_own_default_executor(mode: Any) -> None:
    async def thread_name(prefix: str = "") -> str:
        if prefix:
            asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1, prefix))
        return (await asyncio.to_thread(threading.current_thread)).name

    async def main() -> None:
        instance = Instance("default", "a", ANY)
        with threads_in_pods():
            assert "own" in await asyncio.create_task(
                thread_name("own"), context=instance.context()
            )
            assert "own" not in await thread_name()
            instance.kill()
            await unwind(instance)

    podwire.run(main, time=mode)
