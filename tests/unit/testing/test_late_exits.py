"""A program is blamed for not recovering only if it had the chance."""

from __future__ import annotations

import contextlib

import pytest

from podwire.testing.instances.verdict import Expected, Run
from podwire.testing.serving.supervision import ProgramRecord, Supervision, Watch


class LateRecord(ProgramRecord):
    """Its program exits while it starts, which shows only when the block has ended."""

    def __init__(self, watch: Watch, *, will_restart: bool) -> None:
        super().__init__("default", "store", "uid")
        self.will_restart = will_restart
        self.runs.append(Run(watch.loop.time() - 2))

    def refresh(self, *, is_in_block: bool) -> None:
        if not is_in_block:
            run = self.runs[-1]
            run.ended_at, run.code = run.began_at + 1, 3


async def no_output(namespace: str, pod: str) -> str:
    return ""


@pytest.mark.parametrize("will_restart", [True, False])
async def test_an_exit_after_the_last_wait_fails_only_without_a_restart(will_restart: bool) -> None:
    supervision = Supervision()
    failure = pytest.raises(AssertionError, match="store exited with code 3")
    with (
        contextlib.nullcontext() if will_restart else failure,
        supervision.watching("run", Expected()) as watch,
    ):
        watch.add(LateRecord(watch, will_restart=will_restart))
        async with supervision.running(watch, no_output):
            pass
