"""Scripts that run long or for ever: Ctrl-C, signals, limits, and the jobs they leave."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import make_context, run

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext


@pytest.mark.parametrize(
    "loop",
    [
        "while :; do :; done",
        "while true; do x=1; done; echo never",
        "f() { case $1 in 0) ;; *) f $(($1 - 1)); f $(($1 - 1));; esac; }; f 60",
        "until false; do continue; done",
        "for ((;;)); do :; done",
        "while :; do (:); done | cat",
        "x=$(while :; do :; done)",
        "wait & while :; do sleep 100; done",
        "sleep 100 & wait",
        "yes > /dev/null",
        "awk 'BEGIN { while (1) ; }'",
        "awk 'function f(n) { if (n) { f(n - 1); f(n - 1) } } BEGIN { f(60) }'",
        "echo x | sed ':a;ba'",
    ],
)
async def test_a_busy_loop_yields_and_ctrl_c_interrupts_it(loop: str) -> None:
    context, out, _ = make_context()
    async with asyncio.timeout(60):
        script = asyncio.create_task(run_command(context, ["sh", "-c", loop]), name="script")
        for _ in range(100):
            await asyncio.sleep(0)
        assert not script.done()
        context.interrupt.set()
        assert await script == 130
    assert out.text == ""


async def test_a_trap_for_ctrl_c_decides_what_it_does() -> None:
    context, out, _ = make_context()
    script = "trap 'echo caught; exit 4' INT; while :; do sleep 100; done"
    async with asyncio.timeout(60):
        task = asyncio.create_task(run_command(context, ["sh", "-c", script]), name="script")
        for _ in range(100):
            await asyncio.sleep(0)
        context.interrupt.set()
        assert (await task, out.text) == (4, "caught\n")


@pytest.mark.slow
async def test_endless_recursion_reaches_a_limit_and_deep_recursion_does_not() -> None:
    async with asyncio.timeout(30):
        status, _, err = await run("f() { f; }; f")
        assert (status, "more than 1000 nested function calls" in err) == (2, True)
        script = "f() { if [ $1 = 0 ]; then echo end; else { f $(($1 - 1)); }; fi; }; f 300"
        assert await run(script) == (0, "end\n", "")


async def test_background_jobs_have_a_limit() -> None:
    status, _, err = await run("while :; do sleep 100 > /dev/null & done")
    assert (status, "more than 256 background processes" in err) == (2, True)


async def _leave_server() -> ShellContext:
    context, out, _ = make_context()
    script = "while :; do echo beat >> /tmp/beats; sleep 0.01; done > /dev/null & echo $!"
    async with asyncio.timeout(60):
        assert await run_command(context, ["sh", "-c", script]) == 0
    assert list(context.processes.running) == [int(out.text)]
    return context


async def test_a_job_that_needs_no_terminal_outlives_its_shell_and_can_be_killed() -> None:
    context = await _leave_server()
    (pid,) = context.processes.running
    async with asyncio.timeout(60):
        while context.files.read("/tmp/beats").count(b"beat") < 3:
            await asyncio.sleep(0.01)
        assert await run_command(context, ["kill", str(pid)]) == 0
        while context.processes.running:
            await asyncio.sleep(0)
    assert await run_command(context, ["kill", str(pid)]) == 1


async def test_a_shell_waits_for_jobs_that_still_write() -> None:
    assert await run("(sleep 0.02; echo late) & echo early") == (0, "early\nlate\n", "")
    assert await run("x=$(echo a & echo b); echo $x | tr ' ' '\\n' | sort") == (0, "a\nb\n", "")


@pytest.mark.parametrize(
    ("script", "complaint"),
    [
        ("x=$(seq 100); for i in $x; do eval v$i='$x'; done", "variables exceed 1000"),
        ("awk 'BEGIN { while (1) a[i++] }'", "a: more than 100 elements"),
        ("awk 'BEGIN { x = \"a\"; while (1) x = x x }'", "a string of more than 1000 characters"),
        ('awk \'BEGIN { while (1) print "a" | "cat" }\'', "1000 characters queued for commands"),
        ("yes | sort", "the input has more than 0 MiB"),
        ("echo x | sed ':a;s/x/xx/;ba'", "more than 1000 characters in the pattern space"),
    ],
)
async def test_what_a_script_keeps_has_limits(
    script: str, complaint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, limit in (
        ("language.state.MAX_VARIABLES_CHARS", 1000),
        ("awk.run.MAX_ELEMENTS", 100),
        ("awk.run.MAX_TEXT_CHARS", 1000),
        ("awk.streams.MAX_WAITING_CHARS", 1000),
        ("input.MAX_INPUT_BYTES", 1000),
        ("sed.run.MAX_SPACE_CHARS", 1000),
    ):
        monkeypatch.setattr(f"podwire.emulator.userland.shell.{name}", limit)
    async with asyncio.timeout(60):
        status, _, err = await run(script)
    assert status
    assert complaint in err
