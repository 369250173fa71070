"""A crashed instance runs no code, and leaves the objects that it shares usable."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import importlib
import logging
import os
import queue
import sys
import tempfile
import threading
import time
import types
import weakref
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any
from unittest.mock import ANY

import anyio
import pytest

from podwire.testing.instances.holdings import Holdings
from podwire.testing.instances.instance import Instance
from podwire.testing.instances.remains import Remains
from podwire.testing.serving import crash, stragglers
from podwire.testing.serving.crash_hooks import prepared_for_crashes
from podwire.testing.serving.threads import threads_in_pods
from podwire.testing.simulation.simulation import Simulation
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    Run = Callable[[Callable[["Pod"], Awaitable[None]]], None]

FOREVER_S = 9999
# Enough for a thread to reach the call in which it blocks; no result depends on it.
SETTLE_S = 0.01


class Pod:
    def __init__(self) -> None:
        self.instance = Instance("default", "app", ANY)

    async def start(self, function: Callable[[], Any]) -> asyncio.Task[Any]:
        task = asyncio.create_task(function(), context=self.instance.context())
        await asyncio.sleep(SETTLE_S)
        return task

    async def start_thread(self, function: Callable[[], Any]) -> threading.Thread:
        thread = threading.Thread(target=function)
        self.instance.context().run(thread.start)
        await asyncio.sleep(SETTLE_S)
        return thread

    def crash(self) -> Awaitable[None]:
        self.instance.has_crashed = True
        self.instance.kill()
        return crash.abandon(self.instance, None, [])


async def with_pod(check: Callable[[Pod], Awaitable[None]]) -> None:
    with threads_in_pods(), prepared_for_crashes():
        async with asyncio.timeout(20):
            await check(Pod())


def in_real_time(check: Callable[[Pod], Awaitable[None]]) -> None:
    asyncio.run(with_pod(check))


def in_virtual_time(check: Callable[[Pod], Awaitable[None]]) -> None:
    with Simulation(1) as simulation:
        simulation.run(with_pod(check))


@pytest.fixture(params=[in_real_time, in_virtual_time])
def run(request: pytest.FixtureRequest) -> Any:
    return request.param


async def enter(lock: Any) -> None:
    async with lock:
        pass


@pytest.mark.parametrize("is_woken", [False, True])
@pytest.mark.parametrize("kind", [asyncio.Lock, asyncio.Semaphore, anyio.Lock])
def test_a_dead_waiter_does_not_keep_a_lock(kind: Any, is_woken: bool) -> None:
    async def check(pod: Pod) -> None:
        lock = kind()
        await lock.acquire()
        await pod.start(lambda: enter(lock))
        living = asyncio.create_task(enter(lock))
        await asyncio.sleep(1)
        if is_woken:
            lock.release()
        await pod.crash()
        if not is_woken:
            await asyncio.sleep(1)
            assert not living.done()
            lock.release()
        await living

    in_virtual_time(check)


@pytest.mark.parametrize("is_woken", [False, True])
def test_a_dead_task_swallows_no_item_and_no_notification(is_woken: bool) -> None:
    items: asyncio.Queue[str] = asyncio.Queue()
    condition = asyncio.Condition()

    async def wait() -> None:
        async with condition:
            await condition.wait()

    async def in_generator() -> None:
        async def received() -> Any:
            yield await items.get()

        await anext(received())

    async def wake() -> None:
        async with condition:
            condition.notify()
            items.put_nowait("item")

    async def check(pod: Pod) -> None:
        dead = [await pod.start(wait), await pod.start(in_generator)]
        waiting = asyncio.create_task(wait())
        living = asyncio.gather(waiting, items.get())
        await asyncio.sleep(1)
        if is_woken:
            await wake()
        await pod.crash()
        if not is_woken:
            await asyncio.sleep(1)
            assert not waiting.done()
            await wake()
        assert await living == [None, "item"]
        assert all(task.cancelled() for task in dead)

    in_virtual_time(check)


@pytest.mark.parametrize("is_woken", [False, True])
@pytest.mark.parametrize("kind", [queue.Queue, queue.SimpleQueue])
def test_a_dead_thread_swallows_no_item(run: Run, kind: Any, is_woken: bool) -> None:
    items, received = kind(), []

    async def check(pod: Pod) -> None:
        await pod.start_thread(lambda: received.append(items.get()))
        living = asyncio.create_task(asyncio.to_thread(items.get, timeout=FOREVER_S))
        await asyncio.sleep(SETTLE_S)
        crashed = pod.crash()
        if not is_woken:
            await crashed
        items.put("item")
        await crashed
        try:
            assert (await asyncio.wait_for(living, 10), received) == ("item", [])
        finally:
            items.put("lets the thread end")

    run(check)


def test_only_what_the_dead_code_still_holds_is_released(run: Run) -> None:
    lock, reentrant, returned = threading.Lock(), threading.RLock(), asyncio.Lock()
    permits, events, gate = threading.Semaphore(3), asyncio.Semaphore(0), asyncio.Semaphore(0)

    async def main() -> None:
        await enter(returned)
        with permits:
            await events.acquire()
        await asyncio.to_thread(lock.acquire)
        with reentrant, reentrant, permits:
            async with gate:
                holding.append(True)
                await asyncio.sleep(FOREVER_S)

    async def check(pod: Pod) -> None:
        events.release()
        gate.release()
        with permits:
            await pod.start(main)
            await until(lambda: holding)
            await returned.acquire()
            await pod.crash()
            assert (returned.locked(), events.locked(), lock.locked()) == (True, True, False)
            assert not gate.locked()
            assert await asyncio.to_thread(reentrant.acquire, blocking=False)
            assert [permits.acquire(blocking=False) for _ in range(3)] == [True, True, False]

    holding: list[bool] = []
    run(check)


def test_a_thread_that_dies_in_an_import_or_in_logging_blocks_neither(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    code = "import podwire, time\nif podwire.current_pod(): time.sleep(9999)\nis_complete = True"
    (tmp_path / "slow_module.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    handler = logging.Handler()
    monkeypatch.setattr(handler, "emit", lambda _: importlib.import_module("slow_module"))

    def log() -> None:
        handler.handle(logging.makeLogRecord({}))

    async def check(pod: Pod) -> None:
        await pod.start_thread(log)
        await until(lambda: "slow_module" in sys.modules)
        await pod.crash()
        await asyncio.to_thread(log)
        assert sys.modules.pop("slow_module").is_complete

    run(check)


def test_no_callback_or_finalizer_runs_and_the_objects_are_freed(run: Run) -> None:
    ran: list[str] = []
    references: list[weakref.ref[Any]] = []
    future: Future[None] = Future()

    class Resource:
        def __enter__(self) -> None:
            references.append(weakref.ref(self))
            weakref.finalize(self, ran.append, "finalize")

        def __exit__(self, *_: object) -> None:
            ran.append("exit")

        def __del__(self) -> None:
            ran.append("del")

    def blocking() -> None:
        with contextlib.suppress(BaseException), Resource():
            time.sleep(FOREVER_S)
        ran.append("continued")

    async def main() -> None:
        future.add_done_callback(lambda _: ran.append("callback"))
        asyncio.get_running_loop().call_later(1, ran.append, "timer")
        with Resource():
            await asyncio.to_thread(blocking)

    async def check(pod: Pod) -> None:
        await pod.start(main)
        await until(lambda: len(references) == 2)
        await pod.crash()
        future.set_result(None)
        weakref.finalize(set(), ran.append, "the test's")

    run(check)
    for thread in threading.enumerate():
        if thread.name.startswith(("asyncio", "ThreadPoolExecutor")) and not thread.daemon:
            thread.join(SETTLE_S)
    gc.collect()
    assert ran == ["the test's"]
    assert [each() for each in references] == [None, None]
    assert gc.isenabled()


@pytest.mark.parametrize("effect", ["open", "mkdir", "os.write", "write", "none"])
def test_a_computing_thread_stops_before_its_next_effect(
    tmp_path: Path, effect: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stragglers, "COMPUTING_S", 0.02 if effect == "none" else 10)
    ran: list[str] = []

    def work(instance: Instance, file: Any) -> None:
        try:
            while not instance.is_unwinding or effect == "none":
                pass
            effects: dict[str, Callable[[], object]] = {
                "open": (tmp_path / "new").touch,
                "mkdir": (tmp_path / "new").mkdir,
                "os.write": lambda: os.write(file.fileno(), b"late"),
                "write": lambda: file.write(b"late"),
            }
            effects[effect]()
        finally:
            ran.append("finally")

    async def check(pod: Pod) -> None:
        with (tmp_path / "file").open("wb", buffering=0) as file:
            thread = await pod.start_thread(lambda: work(pod.instance, file))
            await pod.crash()
            thread.join(10)
            assert not thread.is_alive()

    in_real_time(check)
    assert ([path.read_text() for path in tmp_path.iterdir()], ran) == ([""], [])


def test_the_peer_of_a_unix_socket_reads_end_of_file() -> None:
    async def check(pod: Pod) -> None:
        with tempfile.TemporaryDirectory() as directory:  # a short path
            accepted: asyncio.Queue[Any] = asyncio.Queue()
            path = f"{directory}/socket"

            async def main() -> None:
                streams = await asyncio.open_unix_connection(path)
                await streams[0].read()

            async with await asyncio.start_unix_server(
                lambda *ends: accepted.put_nowait(ends), path
            ):
                await pod.start(main)
                reader, writer = await accepted.get()
                await pod.crash()
                assert await reader.read() == b""
                writer.close()

    in_real_time(check)


def test_only_reachable_objects_lose_their_finalizer() -> None:
    module = types.ModuleType("application")
    code = """
finalized = []
class Resource:
    def __init__(self, name): self.name = name
    def __del__(self): finalized.append(self.name)
class Holder: resource = Resource("in a class")
resource = Resource("in a module")
def function(default=Resource("a default")): pass
"""
    exec(code, vars(module))
    other = types.ModuleType("other")
    vars(other).update(resource=module.Resource("in another module"))
    remains = Remains()
    remains.add([module.function, other, threading.current_thread, threads_in_pods.__wrapped__])
    assert len(remains.objects()) < 30  # it enters neither the standard library nor Podwire
    remains.clear()
    del module.resource, module.Holder.resource, module.function, other.resource
    assert module.finalized == ["in another module"]


def test_holdings_are_released_once_for_their_owner_in_reverse_order() -> None:
    holdings, released = Holdings(), []
    one, two, others, gone = (threading.Lock() for _ in range(4))
    for target, owner in [(one, "a"), (two, "a"), (two, "a"), (two, "a"), (others, "b")]:
        holdings.add(target, owner, released.append)
    assert (holdings.remove(two), holdings.remove(gone)) == (True, False)
    holdings.add(gone, "a", released.append)
    del gone
    holdings.release("a", except_threads=[threading.get_ident()])
    assert released == []
    holdings.release("a")
    holdings.release("a")
    assert released == [two, two, one]
    holdings.forget("a")
    holdings.release("b")
    holdings.add(one, "b", released.append)
    holdings.forget("b")
    holdings.release("b")
    assert released[3:] == [others]


def test_a_holding_passes_to_the_next_owner_and_waits_for_its_thread() -> None:
    holdings, lock = Holdings(), threading.RLock()
    lock.acquire()
    for owner in ("a", "b"):
        holdings.add(lock, owner, type(lock).release)
    holdings.release("a")
    elsewhere = threading.Thread(target=holdings.release, args=["b"])
    elsewhere.start()
    elsewhere.join()
    assert lock._is_owned()  # type: ignore[attr-defined]
    holdings.release("b")
    assert not lock._is_owned()  # type: ignore[attr-defined]
