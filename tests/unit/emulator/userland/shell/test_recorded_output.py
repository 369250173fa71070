"""Scripts behave as in real shells, whose output is recorded in the directory ``scripts``."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.real_shells import read_cases, with_end
from tests.support.programs.shells import make_context

FILES = sorted(Path(__file__).with_name("scripts").glob("*.txt"))


async def _answer(script: str, style: str) -> tuple[int, str]:
    context, out, _ = make_context(style)
    context.env = {"PATH": "/bin", "HOME": "/root", "NAME": "world"}
    context.files.make_dir("/tmp/empty")
    context.cwd = "/tmp/empty"
    async with asyncio.timeout(60):
        status = await run_command(context, ["sh", "-c", script])
    return status, with_end(out.text)


@pytest.mark.slow
@pytest.mark.parametrize("style", ["busybox", "gnu"])
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
async def test_scripts_behave_as_in_a_real_shell(path: Path, style: str) -> None:
    wrong = []
    for case in read_cases(path):
        # The tools in real_shells are busybox's, also for dash.
        is_for_both = path.stem == "language" and not case.only_busybox
        if is_for_both or (style == "gnu") == (path.stem == "bash"):
            answer = await _answer(case.script, style)
            if answer != (case.status, case.out):
                wrong.append(f"{case.script}\n{case.out}? {case.status}, but here\n{answer}")
    assert not wrong, "\n\n".join(wrong)
