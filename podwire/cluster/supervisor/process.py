"""Runs one component in this process: event loop, log, signals, exit code.

It is used for components that the zygote forks and for those that a user starts in a terminal.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import signal
import sys
from typing import TYPE_CHECKING, Any, Final, TextIO

from podwire.cluster.state.log_file import LogFile
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.cpython.memory import use_small_tls_buffers
from podwire.emulator.base.error_location import place_of
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.notices import Notices, format_time
from podwire.emulator.base.open_files import AcceptFailures, raise_limit
from podwire.emulator.base.rng import real_rng
from podwire.emulator.base.text.event_colors import allows_color, colored
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.traceback_log import collect_tracebacks
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine
    from pathlib import Path

    Component = Callable[[RoleEnv], Coroutine[Any, Any, None]]

# File errors that a retry does not fix: no space, or no permission.
_LASTING: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EROFS, errno.EACCES})
# An HTTP parser quotes invalid input in its error; the log has only the beginning.
MAX_HTTP_ERROR_CHARS: Final = 120
# A reader splits a line of more than 64 KiB, and its second part could then pass for a record.
MAX_LINE_CHARS: Final = 16_000
_LINE_FORMAT: Final = "%(asctime)s.%(msecs)03d %(levelname).1s %(name)s: %(message)s"
_TIME_FORMAT: Final = "%H:%M:%S"
# Begins the further lines of an error or a traceback, so that they cannot pass for records.
_CONTINUATION: Final = "\n  | "


class _LineFormat(logging.Formatter):
    """Keeps the text of users' objects and programs from forging lines or controlling a terminal.

    Only an error or a traceback has several lines.
    """

    def format(self, record: logging.LogRecord) -> str:
        has_lines = record.levelno >= logging.ERROR or record.exc_info or record.stack_info
        text = printable(super().format(record), keep="\t\n" if has_lines else "\t")
        return _CONTINUATION.join(map(_shortened, text.split("\n")))


def _shortened(line: str) -> str:
    return line if len(line) <= MAX_LINE_CHARS else f"{line[:MAX_LINE_CHARS]}..."


LOG_FORMAT: Final = _LineFormat(_LINE_FORMAT, _TIME_FORMAT)


class _ColorHandler(logging.StreamHandler[TextIO]):
    """Adds color to a formatted line, in which the formatter has escaped control characters."""

    def format(self, record: logging.LogRecord) -> str:
        return colored(super().format(record), record.message)


def stream_handler(stream: TextIO | None) -> logging.Handler:
    """Return a handler for stdout or stderr, which colors events if that is a terminal."""
    has_color = stream is not None and stream.isatty() and allows_color(os.environ)
    return _ColorHandler(stream) if has_color else logging.StreamHandler(stream)


def set_up_log(name: str, path: Path | None = None) -> logging.Logger:
    """Log to a file of limited size, or to stderr without ``path``, in a format like klog's.

    Returns the component's logger.
    """
    handler = stream_handler(sys.stderr) if path is None else LogFile(path)
    handler.setFormatter(LOG_FORMAT)
    handler.addFilter(_shorten_http_errors)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.INFO)
    collect_tracebacks(root)
    # aiohttp would log a line for every request, also for every kubelet's heartbeat.
    logging.getLogger("aiohttp.access").setLevel(logging.WARNING)
    return logging.getLogger(name)


def _shorten_http_errors(record: logging.LogRecord) -> bool:
    """Log invalid HTTP of a client in one line of level INFO, without a traceback."""
    error = record.exc_info[1] if isinstance(record.exc_info, tuple) else None
    if error is None:
        return True
    from aiohttp.http_exceptions import HttpProcessingError

    if isinstance(error, HttpProcessingError):
        what = " ".join(error.message.split())[:MAX_HTTP_ERROR_CHARS]
        record.msg, record.args = f"{record.getMessage()}: {what}", ()
        record.exc_info = None
        record.levelno, record.levelname = logging.INFO, "INFO"
    return True


def run_component(
    component: Component,
    *,
    name: str,
    on_ready: Callable[[str], None],
    on_failed: Callable[[str], None],
    lifeline: int | None = None,
    log_file: Path | None = None,
) -> int:
    """Run a component until SIGTERM or SIGINT, or until ``lifeline`` closes; returns the exit code.

    0: stopped as requested; 2: bad input (UsageError), or a disk that is full or cannot be written;
    1: any other failure.  The error text is
    passed to ``on_failed`` and logged.  ``lifeline`` is a pipe that closes when the parent process
    exits.  ``log_file`` is where stderr goes already, if that is a file.
    """
    log = set_up_log(name, log_file)
    raise_limit()
    use_small_tls_buffers()
    notices = Notices(logs_routine=log_file is None)
    env = RoleEnv(real_clock(), real_rng(), log, on_ready, notices, PeerUidCheck(log))
    began_at = env.clock.monotonic()
    try:
        stopped_by = asyncio.run(_run_until_stopped(component, env, lifeline))
    except BaseExceptionGroup as group:
        return _report(_first(group), log, on_failed)
    except (Exception, asyncio.CancelledError) as error:
        return _report(error, log, on_failed)
    log.info("stopped by %s after %s", stopped_by, format_time(env.clock.monotonic() - began_at))
    return 0


async def _run_until_stopped(component: Component, env: RoleEnv, lifeline: int | None) -> str:
    """Run the component; returns the name of the signal or event that stopped it."""
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(AcceptFailures(env.log))
    task = asyncio.create_task(component(env), name=env.log.name)
    stopped_by = ""

    def stop(by: str) -> None:
        nonlocal stopped_by
        stopped_by = stopped_by or by
        if lifeline is not None:
            loop.remove_reader(lifeline)
        task.cancel()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop, number.name)
    if lifeline is not None:
        loop.add_reader(lifeline, stop, "the exit of its parent")
    try:
        await task
    except asyncio.CancelledError:
        if not stopped_by:
            raise
    return stopped_by or "itself"


def _first(error: BaseException) -> BaseException:
    """The first UsageError in nested exception groups or, without any, the first exception."""
    while isinstance(error, BaseExceptionGroup):
        usage = error.subgroup(UsageError)
        error = (usage or error).exceptions[0]
    return error


def _lasting_error(error: BaseException) -> str | None:
    """The text of an error that only the user can fix; None for others."""
    if isinstance(error, UsageError):
        return str(error)
    if isinstance(error, OSError) and error.errno in _LASTING:
        # Writes do not report the file name.
        where = f"{error.filename}: " if error.filename else ""
        return f"{where}{error.strerror}"
    return None


def _report(error: BaseException, log: logging.Logger, on_failed: Callable[[str], None]) -> int:
    lasting = _lasting_error(error)
    if lasting is not None:
        log.error("%s", lasting)
        on_failed(lasting)
        return 2
    if isinstance(error, PodwireError):
        log.error("%s: %s", type(error).__name__, error)
    elif isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE):
        log.error("%s; raise the open file limit (ulimit -n)", error.strerror)
    else:
        log.error("crashed", exc_info=error)
    place = f" ({found})" if (found := place_of(error)) else ""
    on_failed(f"{type(error).__name__}: {error}{place}")
    return 1
