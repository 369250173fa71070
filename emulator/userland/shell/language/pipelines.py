"""Pipelines and background jobs: shell commands that run concurrently."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING

from podwire.emulator.base import linux, task_order
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.owner import CURRENT_OWNER, Owner, is_in_probe
from podwire.emulator.userland.shell.context import Pipe
from podwire.emulator.userland.shell.language.redirection import reader_of
from podwire.emulator.userland.shell.language.state import Job
from podwire.emulator.userland.shell.language.tree import Redirected, Simple
from podwire.emulator.userland.shell.processes import MAX_PROCESSES, Process
from podwire.emulator.userland.shell.run import EXIT_SIGPIPE

if TYPE_CHECKING:
    from collections.abc import Awaitable, Sequence

    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.shell.language.interpreter import Interpreter
    from podwire.emulator.userland.shell.language.tree import AndOr, Node
    from podwire.emulator.userland.shell.processes import Processes


async def run_piped(shell: Interpreter, commands: Sequence[Node]) -> int:
    """Run commands joined by ``|``, each in a subshell."""
    pipes = [Pipe() for _ in commands[:-1]]
    tasks: list[asyncio.Task[int]] = []
    async with asyncio.TaskGroup() as group:
        for index, command in enumerate(commands):
            source = pipes[index - 1] if index else None
            sink = pipes[index] if index < len(pipes) else None
            stage = _stage(shell.fork(keeps_stack=False), command, source, sink)
            tasks.append(group.create_task(stage, name=f"shell.pipe.{index}"))
    statuses = [task.result() for task in tasks]
    if "pipefail" in shell.state.options:
        return next((status for status in reversed(statuses) if status), 0)
    return statuses[-1]


async def _stage(shell: Interpreter, command: Node, source: Pipe | None, sink: Pipe | None) -> int:
    ctx = shell.ctx
    if source is not None:
        ctx.stdin, ctx.tty, ctx.send_prompt = source.reader, False, None
    if sink is not None:
        ctx.stdout = sink
    try:
        return await shell.subshell(shell.node(command))
    except BrokenPipeError:
        return EXIT_SIGPIPE
    finally:
        if sink is not None:
            _close_after_jobs(ctx.processes, sink)
        if source is not None:
            source.close_read()


def _close_after_jobs(processes: Processes, pipe: Pipe) -> None:
    """Close a pipe's write end when the last background job that has it open exits."""
    if writers := processes.writers(pipe):
        writers[0].task.add_done_callback(lambda _: _close_after_jobs(processes, pipe))
    else:
        pipe.close_write()


async def wait_for_writers(shell: Interpreter, output: ByteSink | None) -> None:
    """Wait until no background job has a stream open, as the stream's reader would."""
    while tasks := [each.task for each in shell.ctx.processes.writers(output)]:
        if await until_interrupted(shell, asyncio.wait(tasks)):
            return


async def start_job(shell: Interpreter, tree: AndOr) -> int:
    """Start a background job."""
    state, processes = shell.state, shell.ctx.processes
    if len(processes.running) >= MAX_PROCESSES:
        raise UsageError(f"can't fork: more than {MAX_PROCESSES} background processes")
    inner = shell.fork(keeps_stack=False)
    inner.ctx.stdin, inner.ctx.tty, inner.ctx.send_prompt = reader_of(""), False, None
    inner.ctx.interrupt = asyncio.Event()
    inner.state.conditions, inner.state.parent_jobs = 0, {}

    async def run() -> int:
        CURRENT_OWNER.set(owner)
        try:
            return await inner.subshell(inner.and_or(tree))
        except BrokenPipeError:
            return EXIT_SIGPIPE

    pid = processes.next_pid()
    owner = Owner(inner.ctx.shell, pid, processes.running, is_probe=is_in_probe())
    task = asyncio.create_task(run(), name=f"shell.job.{pid}")
    process = Process(pid, task, inner.receive_signal, tree.background)
    process.output = shell.ctx.stdout if _writes(tree) else None
    process.release_sockets = partial(shell.ctx.network.descriptors.release_owned_by, owner)
    processes.add(process)
    number = max((job.number for job in state.jobs.values()), default=0) + 1
    state.jobs[pid] = Job(number, process)
    state.background = str(pid)
    if state.is_interactive and (shell.ctx.tty or shell.ctx.send_prompt is not None):
        shell.ctx.err(f"[{number}] {pid}\n")
    # The job begins before the next command, as it mostly does on a machine.
    await asyncio.sleep(0)
    return 0


async def run_in_task(work: Awaitable[int]) -> int:
    """Run with a separate Python stack."""

    async def run() -> int:
        return await work

    return await asyncio.create_task(run(), name="shell")


async def until_interrupted(shell: Interpreter, work: Awaitable[object]) -> int:
    """Wait for work; returns 128 plus the number of a signal that comes first, else 0."""
    waiting = asyncio.ensure_future(work)
    interrupted = asyncio.create_task(shell.ctx.interrupt.wait(), name="shell.interrupt")
    signalled = asyncio.create_task(shell.signalled.wait(), name="shell.signal")
    tasks = (waiting, interrupted, signalled)
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        if waiting.done():
            return 0
        name = shell.state.signals[0] if shell.state.signals else "INT"
        return 128 + linux.SIGNALS[name]
    finally:
        for task in tasks:
            task.cancel()
        await task_order.join(*tasks)


def _writes(tree: AndOr) -> bool:
    """True if a background job can write to the shell's output."""
    last = tree.parts[-1][1].commands[-1]
    if len(tree.parts) > 1 or not isinstance(last, Simple | Redirected):
        return True
    return not any(each.fd == 1 or each.mode.startswith("&") for each in last.redirects)
