"""The workers of ``podwire compare`` survive killed processes and a shortage of memory."""

from __future__ import annotations

import os
import signal
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.compare import runs
from podwire.testing.search import workers

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_a_killed_process_or_worker_fails_only_its_run() -> None:
    def run(job: str) -> int:
        if job in ("process", "worker"):
            os.kill(os.getpid() if job == "process" else os.getppid(), signal.SIGKILL)
        return int(job)

    found: Any = dict(runs.run_each(["process", "worker", "bug", "3", "4"], run, lambda _: True))
    assert "SIGKILL" in found[0].reason
    assert found[1] == runs.Failure("worker", "its worker process was killed")
    assert "ValueError" in found[2].reason
    assert (found[3], found[4]) == (3, 4)


@pytest.mark.parametrize("method", ["as_completed", "results"])
def test_jobs_take_turns_when_memory_is_short(
    method: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reader, writer = os.pipe()

    def free_memory_bytes() -> int:
        os.write(writer, b"go")  # no job ends before the first check
        return 0

    def work(fork: Callable[[], int]) -> int:
        fork()
        os.read(reader, 1)
        return os.getppid()

    monkeypatch.setattr(workers, "MEMORY_CHECK_S", 0.01)
    monkeypatch.setattr(workers, "free_memory_bytes", free_memory_bytes)
    pool = workers.Workers(2, tmp_path, work)
    try:
        worker_of = dict(getattr(pool, method)([0, 1, 2]))
    finally:
        pool.close()
        os.close(reader)
        os.close(writer)
    assert worker_of[0] == worker_of[1] == worker_of[2]
