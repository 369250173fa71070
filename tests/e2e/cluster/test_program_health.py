"""How a failing program of the real control plane is reported; a script stands in for it."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import subprocess
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.components.upstream import programs
from podwire.cluster.supervisor.component_state import ComponentState
from podwire.cluster.supervisor.program_health import checked_programs
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.net.faults import HANG, ProcessFault

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

FAILS_THREE_TIMES = (
    'for n in 1 2 3; do [ -e "$0/$n" ] || { : > "$0/$n"; echo bad file; exit 1; }; done; '
    "exec sleep 600"
)


def problem_of(program, fault: ProcessFault | None = None) -> str:
    state = ComponentState("controlplane", injected=fault, programs={"sh": program})
    (checked,) = checked_programs(state)
    return checked["outage"]["problem"] if "outage" in checked else ""


async def test_a_crash_loop_is_reported_until_the_program_is_stable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    problems: asyncio.Queue[str] = asyncio.Queue()

    def on_change(status) -> None:
        problems.put_nowait(problem_of(status))
        if status["recent_exits"] == 3:
            monkeypatch.setattr(programs, "STABLE_AFTER_S", 0.01)

    monkeypatch.setattr(programs, "RESTART", BackoffPolicy(0.01, 0.01))
    argv = ["/bin/sh", "-c", FAILS_THREE_TIMES, str(tmp_path)]
    program = programs.Program(argv, tmp_path / "log", logging.getLogger("test"), on_change)
    has_started = asyncio.Event()
    has_started.set()
    async with asyncio.TaskGroup() as group:
        running = group.create_task(program.run(has_started))
        seen = [await problems.get() for _ in range(8)]
        running.cancel()
    exited = "has exited (exit status 1: bad file)"
    looping = "keeps exiting (exit status 1: bad file)"
    assert seen == ["", exited, "", exited, "", looping, looping, ""]


def test_a_program_that_an_injected_fault_suspends_is_not_reported() -> None:
    with subprocess.Popen(["sleep", "600"]) as process:
        try:
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
            program = {"name": "sh", "pid": process.pid, "recent_exits": 0}
            assert problem_of(program) == "is frozen (SIGSTOP)"
            assert problem_of(program, ProcessFault(HANG, "controlplane")) == ""
        finally:
            process.kill()
