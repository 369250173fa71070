"""The threads of a program end with it, whatever they are doing."""

from __future__ import annotations

import contextlib
import queue
import threading
import time
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.serving import stragglers
from podwire.testing.serving.process import Process
from tests.unit.testing.test_crash import Pod, in_real_time, in_virtual_time, until

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

_acquire_natively = type(threading.Lock()).acquire


def serve_and_stop(
    worker: Callable[[], object], run: Any = in_real_time, step: str = "dispose"
) -> threading.Thread:
    """Return the worker's thread when its program has ended and all hooks have been removed."""
    threads = []

    def program() -> None:
        threads.append(threading.current_thread())
        worker()

    async def check(pod: Pod) -> None:
        process = Process(pod.instance, program, None, lambda *_: None)
        await process.start()
        await until(lambda: threads)
        process.kill()
        await getattr(process, step)()

    run(check)
    return threads[0]


def has_ended(thread: threading.Thread) -> bool:
    thread.join(10)
    return not thread.is_alive()


@pytest.fixture
def short_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stragglers, "COMPUTING_S", 0.02)
    monkeypatch.setattr(stragglers, "INTERRUPTION_S", 0.02)


@pytest.mark.usefixtures("short_limits")
@pytest.mark.parametrize("step", ["dispose", "make_way"])
def test_a_native_call_that_outlasts_the_block_is_the_last_step(step: str, tmp_path: Path) -> None:
    gate = threading.Lock()
    gate.acquire()

    def worker() -> None:
        try:
            _acquire_natively(gate)
        finally:
            (tmp_path / "late").touch()

    thread = serve_and_stop(worker, step=step)
    gate.release()
    assert has_ended(thread)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.usefixtures("short_limits")
@pytest.mark.parametrize(
    ("run", "step"),
    [
        (in_real_time, lambda: None),
        (in_real_time, lambda: time.sleep(1)),
        (in_virtual_time, lambda: time.sleep(1)),
    ],
)
def test_a_loop_that_never_ends_is_killed(run: Any, step: Callable[[], None]) -> None:
    lock, is_over = threading.Lock(), False

    def worker() -> None:
        with lock:
            while not is_over:
                with contextlib.suppress(BaseException):
                    step()

    try:
        assert has_ended(serve_and_stop(worker, run))
        assert not lock.locked()
    finally:
        is_over = True


@pytest.mark.parametrize(
    "wait",
    [
        lambda: time.sleep(20),
        lambda: threading.Event().wait(20),
        lambda: queue.SimpleQueue().get(timeout=20),
    ],
    ids=["sleep", "event", "queue"],
)
def test_a_waiting_thread_cleans_up_before_the_block_ends(
    wait: Callable[[], object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stragglers, "COMPUTING_S", 10)

    def worker() -> None:
        try:
            wait()
        finally:
            (tmp_path / "clean").touch()

    serve_and_stop(worker)
    assert (tmp_path / "clean").exists()
