"""Runs ``podwire`` subcommands in a separate process."""

from __future__ import annotations

import asyncio
import os
import subprocess
from typing import Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.installation import IMPORT_ROOT, podwire_command
from podwire.emulator.base.waits import shielded
from podwire.testing.backends.warm import Running, WarmProcess

# Exit code of podwire for a mistake of the caller.
EXIT_USAGE: Final = 2

_warm: WarmProcess | None = None
# The number of ``up`` commands so far; ``expect_more`` raises it to at least 1.
_starts = 0


def begin_podwire(subcommand: str, *options: str) -> Running | None:
    """Begin to run a subcommand in the warm process, for ``complete``.

    Returns None without a warm process; the caller then uses ``run_podwire`` or its blocking form.
    """
    return _started_warm((subcommand, *options), _environment())


def complete(running: Running) -> str:
    """Wait for a subcommand and return its output; raises as ``run_podwire`` does."""
    try:
        return _result(*running.wait())
    except BaseException:
        running.terminate()
        running.leave()
        raise


async def complete_later(running: Running) -> str:
    """Like ``complete``, but without blocking the event loop."""
    try:
        ended = await shielded(waiting := asyncio.ensure_future(asyncio.to_thread(running.wait)))
    except asyncio.CancelledError:
        running.terminate()
        await waiting
        running.leave()
        raise
    return _result(*ended)


async def run_podwire(subcommand: str, *options: str) -> str:
    """Run a subcommand in a separate process; returns its output.

    Raises UsageError or PodwireError with its message when it fails.
    """
    process = await asyncio.create_subprocess_exec(
        *podwire_command(subcommand, *options),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env=_environment(),
    )
    try:
        out, err = await process.communicate()
    except asyncio.CancelledError:
        process.terminate()  # it takes down what it has started
        await process.wait()
        raise
    return _result(process.returncode or 0, out, err)


def run_podwire_now(subcommand: str, *options: str) -> str:
    """Like ``run_podwire``, but blocking."""
    done = subprocess.run(
        podwire_command(subcommand, *options),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        env=_environment(),
        check=False,
    )
    return _result(done.returncode, done.stdout, done.stderr)


def expect_more() -> None:
    """Use the warm process from the first cluster on, because more clusters will follow."""
    global _starts
    _starts = max(_starts, 1)


def _started_warm(argv: tuple[str, ...], environment: dict[str, str]) -> Running | None:
    """Start a command in the warm process, which exists from this process's second cluster on.

    A single cluster starts faster without it, because its imports overlap with its startup.
    """
    global _warm, _starts
    if _warm is not None and _warm.owner != os.getpid():
        _warm, _starts = None, 0  # this process was forked from a test's
    _starts += argv[0] == "up"
    if _starts < 2:
        return None
    if _warm is None:
        _warm = WarmProcess(environment)
    return _warm.start(argv, environment)


def _result(code: int, out: bytes, err: bytes) -> str:
    if code:
        text = err.decode(errors="replace").strip().removeprefix("podwire: ")
        raise (UsageError if code == EXIT_USAGE else PodwireError)(text)
    return out.decode(errors="replace")


def _environment() -> dict[str, str]:
    """Return this process's environment, with this copy of Podwire first on PYTHONPATH."""
    path = os.pathsep.join(filter(None, (IMPORT_ROOT, os.environ.get("PYTHONPATH"))))
    return {**os.environ, "PYTHONPATH": path}
