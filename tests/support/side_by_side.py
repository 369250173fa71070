"""A plugin of pytest that runs the tests in several processes: ``-p`` loads it.

The processes are forked when the tests are collected.  Workers of xdist each collect all of them,
which takes as long as a tenth of the tests, and tell more of each.  What a module computes from its
process's number when it is imported is the same in all of them.
"""

from __future__ import annotations

import atexit
import gc
import itertools
import multiprocessing
import os
from multiprocessing import connection
from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence

    from _pytest.terminal import TerminalReporter

# Each has some 100 MiB of its own.
MAX_PROCESSES: Final = 8
# A number of a file, in the pipe from which all processes take the next one.
NUMBER_BYTES: Final = 4
TERMINAL: Final = "terminalreporter"
# The variable that is the same in all processes of a run, as with xdist.
RUN: Final = "PYTEST_XDIST_TESTRUNUID"


class _Sender:
    """Takes the place of the terminal in a forked process, and sends what it would show."""

    def __init__(self, config: pytest.Config, pipe: connection.Connection) -> None:
        self._config = config
        self._pipe = pipe
        self._tw = config.get_terminal_writer()  # where pytest looks for it

    def pytest_runtest_logstart(self, nodeid: str, location: tuple[str, int | None, str]) -> None:
        self._pipe.send(("pytest_runtest_logstart", {"nodeid": nodeid, "location": location}))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        hook = self._config.hook
        data = hook.pytest_report_to_serializable(config=self._config, report=report)
        self._pipe.send(("pytest_runtest_logreport", {"report": data}))

    def pytest_runtest_logfinish(self, nodeid: str, location: tuple[str, int | None, str]) -> None:
        self._pipe.send(("pytest_runtest_logfinish", {"nodeid": nodeid, "location": location}))


def _take(files: Sequence[Sequence[pytest.Item]], numbers: int) -> Iterator[pytest.Item]:
    while number := os.read(numbers, NUMBER_BYTES):
        yield from files[int.from_bytes(number, "big")]


def _run(
    config: pytest.Config,
    files: Sequence[Sequence[pytest.Item]],
    numbers: int,
    pipe: connection.Connection,
) -> None:
    # Handlers at the exit, and the files of the capture, are those of the first process.
    atexit._clear()
    capture = config.pluginmanager.getplugin("capturemanager")
    capture.stop_global_capturing()
    capture.start_global_capturing()
    capture.suspend_global_capture()
    sender = _Sender(config, pipe)
    config.pluginmanager.unregister(name=TERMINAL)
    config.pluginmanager.register(sender, TERMINAL)
    items = _take(files, numbers)
    item = next(items, None)
    while item is not None:
        following = next(items, None)
        config.hook.pytest_runtest_protocol(item=item, nextitem=following)
        item = following
    config.hook.pytest_unconfigure(config=config)
    atexit._run_exitfuncs()
    pipe.send(None)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add ``--waiting``."""
    what = "processes beyond one for each processor, as tests wait now and then"
    parser.addoption("--waiting", type=int, default=1, help=what)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Import the tests without a look for garbage, of which they make none."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """Run the tests of each file in one of the processes."""
    config = session.config
    if session.testsfailed or config.option.collectonly:
        return None  # pytest itself says what is wrong
    terminal: TerminalReporter = config.pluginmanager.getplugin(TERMINAL)
    terminal.showfspath = False  # files take turns
    files = [list(group) for _, group in itertools.groupby(session.items, lambda item: item.path)]
    numbers, end = os.pipe()
    os.write(end, b"".join(number.to_bytes(NUMBER_BYTES, "big") for number in range(len(files))))
    os.close(end)
    config._tmp_path_factory.getbasetemp()  # one for all
    context = multiprocessing.get_context("fork")
    # Else each process would look through the modules and tests of all for garbage.
    gc.freeze()
    running: dict[Any, Any] = {}
    os.environ[RUN] = str(os.getpid())
    processes = len(os.sched_getaffinity(0)) + config.option.waiting
    for _ in range(min(processes, MAX_PROCESSES)):
        reader, writer = context.Pipe(duplex=False)
        process = context.Process(target=_run, args=(config, files, numbers, writer))
        process.start()
        writer.close()
        running[reader] = process
    os.close(numbers)
    try:
        _report(session, running)
    finally:
        for process in running.values():
            process.terminate()
    return True


def _report(session: pytest.Session, running: dict[Any, Any]) -> None:
    """Pass on what the processes send until all have ended."""
    hook = session.config.hook
    last = dict.fromkeys(running, "its first test")
    while running:
        for pipe in connection.wait(list(running)):
            try:
                message = pipe.recv()
            except EOFError:
                process = running.pop(pipe)
                process.join()
                raise session.Interrupted(
                    f"a process ended in {last[pipe]} (exit code {process.exitcode})"
                ) from None
            if message is None:
                running.pop(pipe).join()
                continue
            name, values = message
            last[pipe] = values.get("nodeid", last[pipe])
            if "report" in values:
                values["report"] = hook.pytest_report_from_serializable(
                    config=session.config, data=values["report"]
                )
            getattr(hook, name)(**values)
            if session.shouldfail:
                raise session.Failed(session.shouldfail)
