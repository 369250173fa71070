"""An exit with an error fails the block of its program, unless something excuses it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import sys
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire import Cluster, UsageError
from podwire.testing import report

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False)


class Worker:
    """Raises each error that it is given."""

    def __init__(self) -> None:
        self.errors = asyncio.Queue[BaseException]()
        self.starts = 0

    async def main(self) -> None:
        self.starts += 1
        await asyncio.sleep(0.5)
        error = await self.errors.get()
        logging.getLogger("worker").error("corrupt journal")
        raise error

    async def fail(self, error: BaseException, times: int = 1) -> None:
        for _ in range(times):
            self.errors.put_nowait(error)
        await asyncio.sleep(1)


async def serve(
    cluster: Cluster, body: Callable[[Worker], Awaitable[object]], **options: Any
) -> Worker:
    worker = Worker()
    async with cluster.serve(worker.main, name="worker", **options):
        await body(worker)
    return worker


@pytest.mark.parametrize(
    ("error", "text", "may_fail"),
    [(SystemExit(3), "code 3", 3), (KeyError("id"), "code 1: KeyError: 'id'", LookupError)],
)
async def test_an_exit_fails_the_block_unless_it_is_named(
    podwire_cluster: Cluster, error: BaseException, text: str, may_fail: Any
) -> None:
    pattern = f"(?s)pod default/worker exited with {text}.*corrupt journal.*may_fail="
    with pytest.raises(AssertionError, match=pattern) as caught:
        await serve(podwire_cluster, lambda worker: worker.fail(error), may_fail=(4, OSError))
    assert caught.traceback[-1].name == "main"
    await serve(podwire_cluster, lambda worker: worker.fail(error), may_fail=may_fail)


async def test_an_exit_that_ends_the_tests_last_wait_counts(podwire_cluster: Cluster) -> None:
    done = asyncio.Event()

    async def worker() -> None:
        await asyncio.sleep(5)
        done.set()
        raise KeyError

    with pytest.raises(AssertionError, match="may_fail=KeyError"):
        async with podwire_cluster.serve(worker, name="worker"):
            await done.wait()


async def test_only_an_awaited_exit_is_excused(podwire_cluster: Cluster) -> None:
    async def body(worker: Worker, condition: str) -> None:
        await worker.fail(SystemExit(3))
        await podwire_cluster.wait("pod/worker", f"jsonpath={{.status.{condition}")

    await serve(podwire_cluster, lambda each: body(each, "containerStatuses[0].restartCount}=1"))
    with pytest.raises(AssertionError, match="code 3"):
        await serve(podwire_cluster, lambda each: body(each, "phase}=Running"))


async def test_an_exit_during_a_fault_needs_a_recovery(podwire_cluster: Cluster) -> None:
    async def body(worker: Worker, error: BaseException, times: int) -> None:
        async with podwire_cluster.cut("worker", may_miss=True):
            await worker.fail(error, times)

    worker = await serve(podwire_cluster, lambda each: body(each, OSError(), 2))
    assert worker.starts == 3
    with pytest.raises(AssertionError, match="did not recover"):
        await serve(podwire_cluster, lambda each: body(each, OSError(), 100))
    with pytest.raises(AssertionError, match="an assertion failed"):
        await serve(podwire_cluster, lambda each: body(each, AssertionError(), 1))


async def test_a_kill_is_no_failure_and_excuses_no_later_exit(podwire_cluster: Cluster) -> None:
    async def body(worker: Worker, times: int) -> None:
        async with podwire_cluster.crash("worker"):
            pass
        await asyncio.sleep(30)
        await worker.fail(SystemExit(3), times)

    assert (await serve(podwire_cluster, lambda each: body(each, 0))).starts == 2
    with pytest.raises(AssertionError, match="code 3"):
        await serve(podwire_cluster, lambda each: body(each, 1))


async def test_a_later_pod_may_fail_while_it_starts(podwire_cluster: Cluster) -> None:
    starts: list[str | None] = []

    async def worker() -> None:
        starts.append(podwire.current_pod())
        if len(starts) == 2:
            raise ConnectionRefusedError
        await asyncio.Event().wait()

    async with podwire_cluster.serve(worker, name="worker", kind="Deployment", grace_period=0):
        await podwire_cluster.delete(f"pod/{starts[0]}")
        await podwire_cluster.until(lambda: len(starts) > 1)
    assert len(starts) == 3


async def test_the_exits_of_a_teardown_do_not_count(podwire_cluster: Cluster) -> None:
    peer_is_gone = asyncio.Event()

    async def follower() -> None:
        await peer_is_gone.wait()
        sys.exit(1)

    async def leader() -> None:
        signal.signal(signal.SIGTERM, lambda *_: peer_is_gone.set())
        await peer_is_gone.wait()
        await asyncio.sleep(2)
        sys.exit(2)

    async with (
        podwire_cluster.serve(follower, name="follower"),
        podwire_cluster.serve(leader, name="leader"),
    ):
        pass
    assert peer_is_gone.is_set()


async def test_a_block_that_raises_keeps_its_error(podwire_cluster: Cluster) -> None:
    async def body(worker: Worker) -> None:
        await worker.fail(AssertionError("two leaders"))
        raise TimeoutError

    with pytest.raises(TimeoutError) as caught:
        await serve(podwire_cluster, body)
    (note,) = caught.value.__notes__
    assert "in main\n" in note
    assert "pod default/worker: two leaders" in note


async def test_a_call_raises_what_its_function_has_hidden(podwire_cluster: Cluster) -> None:
    async def fall_back() -> str:
        with contextlib.suppress(UsageError):
            signal.alarm(0)
        return "fallback"

    with pytest.raises(UsageError, match=r"(?s)pod default/call-0.*in fall_back"):
        await podwire_cluster.call(fall_back)
    assert await podwire_cluster.call(fall_back, may_fail=UsageError) == "fallback"


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_cluster_raises_the_failures_that_no_block_has(is_cancelled: bool) -> None:
    async def main() -> None:
        worker = Worker()
        async with contextlib.AsyncExitStack() as later:
            with pytest.raises(AssertionError, match="worker exited with code 3"):  # noqa: PT012
                async with Cluster(time="virtual", nodes=1, dns=False) as cluster:
                    await later.enter_async_context(cluster.serve(worker.main, name="worker"))
                    await worker.fail(SystemExit(3))
                    if is_cancelled:
                        await later.__aexit__(
                            asyncio.CancelledError, asyncio.CancelledError(), None
                        )

    podwire.run(main, time="virtual")


async def test_a_report_has_exceptions_but_not_the_teardown(podwire_cluster: Cluster) -> None:
    async def fail() -> None:
        raise KeyError("no such order")

    async def worker() -> None:
        stop = asyncio.Event()
        signal.signal(signal.SIGTERM, lambda *_: stop.set())
        task = asyncio.create_task(fail())
        await stop.wait()
        assert task.done()

    async with podwire_cluster.serve(worker, name="worker", kind="Deployment", replicas=3):
        async with podwire_cluster.crash("deployment/worker", one=True):
            pass
        await asyncio.sleep(20)
    sections = await report.sections(podwire_cluster)
    assert "KeyError: 'no such order'" in sections["exceptions in served code"]
    timeline = sections["recent events and fault timeline"]
    assert (timeline.count("exited with"), timeline.count("restarted")) == (1, 1), timeline
