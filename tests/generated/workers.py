"""Worker processes that clean up after a signal, and whose death is an error.

``multiprocessing.Pool`` waits forever for the result of a dead worker, and ``ProcessPoolExecutor``
cannot interrupt a running case.
"""

from __future__ import annotations

import contextlib
import multiprocessing
import signal
import threading
from multiprocessing.connection import wait
from typing import TYPE_CHECKING, Any, Final, NoReturn

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable, Iterator
    from multiprocessing.connection import Connection
    from multiprocessing.process import BaseProcess


STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# The time that an interrupted worker has to take its cluster down.
CLEANUP_LIMIT_S: Final = 120
# A worker that starts in another way cannot import the functions of a package's ``__main__``.
_FORKING: Final = multiprocessing.get_context("fork")


class WorkerError(Exception):
    """A worker exited without the result of its case."""


@contextlib.contextmanager
def on_stop_signals(handler: Callable[..., None]) -> Iterator[None]:
    """Handle the signals that stop a run, except those that are ignored, as under nohup."""
    with contextlib.ExitStack() as stack:
        for number in STOP_SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:
                stack.callback(signal.signal, number, signal.signal(number, handler))
        yield


def interrupt(*_: object) -> NoReturn:
    """Raise ``KeyboardInterrupt``; a second signal, as timeout(1) sends, spares the cleanup."""
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
    raise KeyboardInterrupt


@contextlib.contextmanager
def deferred_interruption() -> Iterator[threading.Event]:
    """Let a signal only set an event until the block ends, for code that starts processes."""
    interrupted = threading.Event()
    with on_stop_signals(lambda *_: interrupted.set()):
        yield interrupted
    if interrupted.is_set():
        interrupt()


def _work(run: Callable[[Any], Any], parent: Connection, inherited: list[Connection]) -> None:
    # With the parent's ends open here, a worker would not notice that the parent was killed.
    for connection in inherited:
        connection.close()
    with contextlib.suppress(KeyboardInterrupt, EOFError), on_stop_signals(interrupt):
        while True:
            parent.send(run(parent.recv()))


def run_all[Case, Result](
    run: Callable[[Case], Result], cases: Iterable[Case], jobs: int
) -> Generator[Result]:
    """Yield each result when it is known.  One job needs no worker, so a debugger can be used."""
    if jobs == 1:
        yield from map(run, cases)
        return
    workers: dict[Connection, BaseProcess] = {}
    busy: dict[Connection, Case] = {}

    def idle_worker() -> Connection:
        if idle := workers.keys() - busy.keys():
            return idle.pop()
        ours, theirs = _FORKING.Pipe()
        with theirs:
            process = _FORKING.Process(target=_work, args=(run, theirs, [*workers, ours]))
            process.start()
        workers[ours] = process
        return ours

    def next_result() -> Result:
        connection = wait([*busy])[0]
        case = busy.pop(connection)
        try:
            return connection.recv()
        except EOFError, ConnectionResetError:
            raise WorkerError(f"the worker of the case {case} has died") from None

    try:
        for case in cases:
            connection = idle_worker()
            busy[connection] = case
            connection.send(case)
            if len(busy) == jobs:
                yield next_result()
        while busy:
            yield next_result()
    finally:
        for connection, process in workers.items():
            if connection in busy:
                process.terminate()
            connection.close()
        for process in workers.values():
            process.join(CLEANUP_LIMIT_S)
            process.kill()
            process.join()
