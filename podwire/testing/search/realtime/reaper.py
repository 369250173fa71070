"""The process that supervises one run in real time, and removes all that the run leaves.

::

    pytest --- reaper --- runner (fixtures and test) --- cluster, host programs, their daemons

The reaper has a separate session, so neither Ctrl-C nor a signal to pytest's process group reaches
it.  It runs none of the user's code.  It cancels the run when pytest shuts down its side of their
connection, which the kernel also does when pytest is killed.

To stop a run, the reaper first signals the runner, which raises an exception in the test and tears
the fixtures down.  Whatever still runs after that, or after a grace period, is killed.
"""

from __future__ import annotations

import contextlib
import enum
import os
import signal
import sys
import traceback
from multiprocessing.connection import Connection, Pipe, wait
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from podwire.cluster.state.directory import ClusterDirectory
from podwire.emulator.base.clock import unfrozen_s
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.linux import calls
from podwire.emulator.host.watched_process import how_ended
from podwire.testing.backends.leftovers import (
    RUN_FOLDER,
    create_directory,
    remove_dead_clusters,
    remove_tree,
)
from podwire.testing.search.core.concurrency import Usage
from podwire.testing.search.realtime import process_tree
from podwire.testing.search.realtime.meter import Meter
from podwire.testing.search.realtime.shared_memory import SharedMemory
from podwire.testing.search.workers import Died, fork_quietly

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from pathlib import Path

    from podwire.testing.search.runs import Outcome, Run

# A reaper that receives one of these cancels its run.
STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# What the reaper sends to the runner.  Programs and servers rarely handle these signals.
CANCEL: Final = signal.SIGRTMAX - 1
EXPIRE: Final = signal.SIGRTMAX - 2
# How often the signal is repeated, and when the runner is killed.
SIGNAL_AGAIN_S: Final = 5.0
GRACE_S: Final = 15.0
# The files in a run's directory that receive its standard output and standard error.
STREAMS: Final = ("stdout", "stderr")
MAX_OUTPUT_BYTES: Final = 64 * 1024


class Phase(enum.Enum):
    """The progress that a runner reports."""

    # The fixtures are set up, so the cluster has started.
    TESTING = enum.auto()
    FAILED = enum.auto()


class Sandbox(NamedTuple):
    """What a runner receives from its reaper."""

    # The reaper removes this directory and the cluster with this name.
    folder: Path
    cluster_name: str
    # Reports the progress, or the outcome so far; the last outcome counts.
    send: Callable[[Phase | Outcome], None]


class Finished(NamedTuple):
    """The reaper's last message, which it sends when nothing is left of the run."""

    outcome: Outcome | Died
    usage: Usage


def start_reaper(
    run: Run, execute: Callable[[Run, Sandbox], None], others: Iterable[Connection]
) -> tuple[int, Connection]:
    """Fork the reaper of a run; ``others`` are the connections to the other reapers.

    The connection receives ``Phase.TESTING``, if the run gets that far, and ``Finished``.
    """
    ours, theirs = Pipe()
    # A KeyboardInterrupt in the new process would make it continue as a second pytest.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    try:
        if (pid := fork_quietly()) == 0:
            try:
                os.setsid()
                # A reaper notices pytest's death by EOF, so only pytest may keep these ends.
                for connection in (ours, *others):
                    connection.close()
                _report(theirs, run, execute)
            finally:
                os._exit(0)
    finally:
        theirs.close()
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return pid, ours


def _report(parent: Connection, run: Run, execute: Callable[[Run, Sandbox], None]) -> None:
    try:
        finished = _Reaper(parent, run).supervise(execute)
    except Exception:
        finished = Finished(Died(f"it could not be run:\n{traceback.format_exc()}"), Usage())
    parent.send(finished)


class _Reaper:
    """The state of a reaper."""

    def __init__(self, parent: Connection, run: Run) -> None:
        self._parent, self._run = parent, run
        self._parent_pid = os.getppid()
        self._is_cancelled = False
        signal.set_wakeup_fd(-1)
        for number in STOP_SIGNALS:
            signal.signal(number, self._cancel)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        calls.prctl(calls.PR_SET_CHILD_SUBREAPER, 1)
        self._meter, self._memory = Meter(), SharedMemory()
        self._cluster_name = f"test-{os.urandom(4).hex()}"
        self._outcome: Outcome | None = None

    def _cancel(self, *_: object) -> None:
        self._is_cancelled = True

    def supervise(self, execute: Callable[[Run, Sandbox], None]) -> Finished:
        """Run ``execute`` in a fork, and clean up after it."""
        folder = create_directory(RUN_FOLDER)
        try:
            _redirect_output(folder)
            reader, writer = Pipe(duplex=False)
            runner = fork_quietly()
            if runner == 0:
                self._parent.close()
                reader.close()
                _become_runner(execute, self._run, Sandbox(folder, self._cluster_name, writer.send))
            writer.close()
            problem = self._watch(runner, reader)
            self._memory.observe([runner, *process_tree.descendants()])
            output = remaining_output(folder)
        finally:
            survivors = self._clean_up(folder)
        outcome: Outcome | Died
        if survivors:
            outcome = Died(f"it left processes that cannot be killed: {survivors}")
        elif self._outcome is not None and (self._outcome.failure or not problem):
            outcome = self._outcome
        else:
            sections = (f"\n\nIts {name}:\n{text}" for name, text in output.items())
            outcome = Died(f"{problem or 'its process exited early'}{''.join(sections)}")
        return Finished(outcome, self._meter.usage())

    def _watch(self, runner: int, reader: Connection) -> str:
        """Wait until the runner has exited or must be killed; return what was abnormal."""
        assert self._run.limit_s is not None
        expires_at = unfrozen_s() + self._run.limit_s
        # When the runner was first asked to stop, and how often since.
        stopped_at, signals_sent = 0.0, 0
        watched = [reader, self._parent]
        while True:
            ready = wait(watched, max(0, self._meter.due_at - unfrozen_s()))
            # The runner's last messages are in the pipe by the time it can be reaped.
            code = process_tree.reap().get(runner)
            if reader in watched and not self._read_messages(reader):
                watched.remove(reader)
                self._meter.due_at = unfrozen_s() + process_tree.POLL_S  # it is exiting
            if code is not None:
                return f"its process ended ({how_ended(code)})" if code else ""
            if self._parent in watched and (self._parent in ready or self._is_orphaned()):
                watched.remove(self._parent)
                self._cancel()

            now = unfrozen_s()
            if now >= self._meter.due_at:
                self._meter.sample(pids := process_tree.descendants())
                self._memory.observe(pids)
            if not (self._is_cancelled or now >= expires_at):
                continue
            stopped_at = stopped_at or now
            if now >= stopped_at + GRACE_S:
                return (
                    f"it did not end within {self._run.limit_s} s, nor within {GRACE_S:.0f} s of "
                    "being interrupted; look for a call or a fixture's teardown that never returns"
                )
            if now >= stopped_at + signals_sent * SIGNAL_AGAIN_S:
                os.kill(runner, CANCEL if self._is_cancelled else EXPIRE)
                signals_sent += 1

    def _is_orphaned(self) -> bool:
        """Return whether pytest has died, even if another of its forks keeps the connection."""
        return os.getppid() != self._parent_pid

    def _read_messages(self, reader: Connection) -> bool:
        """Handle what the runner has sent; return False at the end of the pipe."""
        while reader.poll():
            try:
                message = reader.recv()
            except EOFError, OSError:
                return False
            if message is Phase.TESTING:
                self._meter.restart_delays(process_tree.descendants())
                with contextlib.suppress(OSError):  # pytest has died
                    self._parent.send(message)
            elif message is Phase.FAILED:
                self._meter.stop_delays(process_tree.descendants())
            else:
                self._outcome = message
        return True

    def _clean_up(self, folder: Path) -> list[int]:
        """Remove all that the run has left; return the processes that cannot be killed."""
        survivors = process_tree.stop_descendants()
        self._memory.remove()
        cluster = ClusterDirectory(self._cluster_name)
        with contextlib.suppress(PodwireError, OSError):
            cluster.remove_leftovers()
        cluster.remove_kept_logs()
        remove_dead_clusters()  # those that the test has started itself
        remove_tree(folder)
        return survivors


def _become_runner(execute: Callable[[Run, Sandbox], None], run: Run, sandbox: Sandbox) -> NoReturn:
    code = 1
    try:
        # A test that signals its process group must not reach the reaper.
        os.setpgid(0, 0)
        calls.prctl(calls.PR_SET_PDEATHSIG, signal.SIGKILL)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.SIG_DFL)
        execute(run, sandbox)
        code = 0
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    finally:
        os._exit(code)


def _redirect_output(folder: Path) -> None:
    """Send the output to files of the run, also that which pytest captures in its own files."""
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    for number, stream, name in zip((1, 2), (sys.stdout, sys.stderr), STREAMS, strict=True):
        file = os.open(folder / name, os.O_RDWR | os.O_CREAT, 0o600)
        os.dup2(file, number)
        with contextlib.suppress(OSError, ValueError, AttributeError):
            os.dup2(file, stream.fileno())
        os.close(file)


def remaining_output(folder: Path) -> dict[str, str]:
    """Return the end of a run's output that pytest has not captured, by the name of the stream."""
    output = {}
    for name in STREAMS:
        with contextlib.suppress(OSError), open(folder / name, "rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - MAX_OUTPUT_BYTES))
            if data := file.read():
                output[name] = data.decode(errors="replace")
    return output
