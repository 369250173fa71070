"""Runs one program of the real control plane, restarts it when it exits, and writes its log."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import os
import re
import signal
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.log_file import LogFile
from podwire.cluster.supervisor.process import LOG_FORMAT
from podwire.emulator.base.backoff import Backoff, BackoffPolicy
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.linux import calls
from podwire.emulator.host.watched_process import how_ended

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.host.control.supervisor_messages import ProgramStatus

RESTART: Final = BackoffPolicy(0.5, 10.0)
# The backoff and the count of recent exits are reset for a program that ran this long.
STABLE_AFTER_S: Final = 30.0
# Longer lines, such as dumps of whole objects, are left out of the log.
MAX_LINE_BYTES: Final = 64 * 1024
# How much of a program's last line an error quotes.
MAX_QUOTED_CHARS: Final = 300
# All other variables are withheld: a proxy or KUBECONFIG of the user's shell would send the
# programs elsewhere, and a GOMEMLIMIT that is meant for kubectl would slow them down.
_PASSED_VARIABLES: Final = ("GOMAXPROCS", "TZ", "ZONEINFO")
# klog's header: the level, date, time and thread.  The source position stays in the text.
_KLOG_HEADER: Final = re.compile(r"([IWEF])\d{4} [\d:.]+ +\d+ ")
_LEVELS: Final = {
    "I": logging.INFO,
    "W": logging.WARNING,
    "E": logging.ERROR,
    "F": logging.CRITICAL,
}


def parse_line(line: str) -> tuple[int, str]:
    """Return the level and the text of a line; fatal errors have no header."""
    header = _KLOG_HEADER.match(line)
    if header is None:
        # A slow request's trace continues on further lines, and so does an indented value.
        return logging.INFO if line.startswith(("Trace[", "\t", " ")) else logging.ERROR, line
    return _LEVELS[header[1]], line[header.end() :]


class Program:
    """A child process that never outlives this one."""

    def __init__(
        self,
        argv: Sequence[str],
        log_file: Path,
        log: logging.Logger,
        on_change: Callable[[ProgramStatus], None],
    ) -> None:
        self.name = Path(argv[0]).name
        self.was_spawned = asyncio.Event()
        self._argv = argv
        self._log_file = log_file
        self._log = log
        self._on_change = on_change
        self._backoff = Backoff(RESTART)
        self._status: ProgramStatus = {
            "name": self.name,
            "pid": 0,
            "restarts": 0,
            "last_exit": "",
            "recent_exits": 0,
        }
        self._last_error = ""

    async def run(self, has_started: asyncio.Event) -> None:
        """Keep the program running until cancelled.

        Raises UsageError if it exits with an error before the control plane ``has_started``, since
        a taken port or an unknown flag would make it exit again.
        """
        with contextlib.closing(LogFile(self._log_file, outputs=())) as log:
            log.setFormatter(LOG_FORMAT)
            while True:
                code = await self._run_once(log)
                error = ""
                if code > 0 and self._last_error:
                    error = f": {self._last_error[:MAX_QUOTED_CHARS]}"
                problem = f"{self.name} exited ({how_ended(code)}){error}"
                if code > 0 and not has_started.is_set():
                    raise UsageError(problem)
                self._note_exit(how_ended(code) + error)
                wait_s = self._backoff.next_delay_s()
                self._log.warning("%s; restarting in %.1f s", problem, wait_s)
                await asyncio.sleep(wait_s)
                self._status["restarts"] += 1

    def _note_start(self, pid: int) -> None:
        self.was_spawned.set()
        self._status["pid"] = pid
        self._on_change(self._status.copy())

    def _note_stable(self) -> None:
        self._backoff.reset()
        self._status["recent_exits"] = 0
        self._on_change(self._status.copy())

    def _note_exit(self, how: str) -> None:
        self._status["pid"] = 0
        self._status["last_exit"] = how
        self._status["recent_exits"] += 1
        self._on_change(self._status.copy())

    async def _run_once(self, log: LogFile) -> int:
        """Return the exit code, which is negative for a signal."""
        self._last_error = ""
        try:
            process = await asyncio.create_subprocess_exec(
                *self._argv,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env={name: os.environ[name] for name in _PASSED_VARIABLES if name in os.environ},
                preexec_fn=functools.partial(_die_with_parent, os.getpid()),
                limit=MAX_LINE_BYTES,
            )
        except OSError as error:
            raise UsageError(f"cannot run {self._argv[0]}: {error.strerror}") from None
        stable = asyncio.get_running_loop().call_later(STABLE_AFTER_S, self._note_stable)
        try:
            self._note_start(process.pid)
            assert process.stdout is not None
            await self._copy_output(process.stdout, log)
            return await process.wait()
        finally:
            stable.cancel()
            # All its state is in etcd, and an orderly stop of the API server takes up to a minute.
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    process.kill()
                await process.communicate()

    async def _copy_output(self, output: asyncio.StreamReader, log: LogFile) -> None:
        while True:
            try:
                line = await output.readline()
            except ValueError:
                line = b"(a line is too long for this log)"
            if not line:
                return
            level, text = parse_line(line.decode(errors="replace").rstrip())
            if level >= logging.ERROR and text:
                self._last_error = text
            log.handle(logging.LogRecord(self.name, level, "", 0, text, None, None))


def _die_with_parent(parent: int) -> None:
    """Run in the child, before it becomes the program."""
    calls.prctl(calls.PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(128 + signal.SIGKILL)
