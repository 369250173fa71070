"""Records the signals that stop a cluster, so that none interrupts its start or its removal.

An exception from a signal handler can arrive between any two instructions: before a ``finally``
block, inside one, or in a child that has just been forked.  So from the moment that a start creates
anything, signals are only recorded, and the code reacts to them where it can clean up.  Forked
children inherit the handler, and leave the reaction to their parent.
"""

from __future__ import annotations

import contextlib
import signal
import sys
from typing import TYPE_CHECKING, Any, Final, Self

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterator

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
# The other signals that terminate a process by default, except those that report its own faults,
# and SIGVTALRM, which ``cpu_limit`` uses.  They stop a cluster unless they have a handler.
OTHER_SIGNALS: Final[list[int]] = [
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGALRM,
    signal.SIGPROF,
    signal.SIGXCPU,
]
if sys.platform == "linux":
    OTHER_SIGNALS.extend((signal.SIGIO, signal.SIGPWR, signal.SIGSTKFLT))
    OTHER_SIGNALS.extend(range(signal.SIGRTMIN, signal.SIGRTMAX + 1))


class StopSignals:
    """Records the signals in a ``with`` block, except ignored ones, as SIGHUP is under nohup."""

    def __init__(self) -> None:
        self.first: int | None = None
        self._listener: Callable[[int], object] | None = None
        self._previous: dict[int, Any] = {}

    def __enter__(self) -> Self:
        for number in STOP_SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:
                self.catch(number)
        for other in OTHER_SIGNALS:
            if signal.getsignal(other) == signal.SIG_DFL:
                self.catch(other)
        return self

    def __exit__(self, *exception: object) -> None:
        for number, handler in self._previous.items():
            # The entry point's handler of SIGINT exits with "interrupted, nothing has changed".
            # That is no longer true, so the command finishes with the result that it has.
            if number != signal.SIGINT or handler in (signal.default_int_handler, signal.SIG_IGN):
                signal.signal(number, handler)

    def catch(self, number: int) -> None:
        """Record a signal even if it was ignored."""
        self._previous.setdefault(number, signal.signal(number, self._record))

    def _record(self, number: int, frame: object) -> None:
        if self.first is None:
            self.first = number
        if self._listener is not None:
            self._listener(number)

    def raise_if_received(self) -> None:
        """Raise KeyboardInterrupt after SIGINT, and SystemExit after another signal."""
        if self.first == signal.SIGINT:
            raise KeyboardInterrupt
        if self.first is not None:
            raise SystemExit(128 + self.first)

    @contextlib.contextmanager
    def notifying(self, listener: Callable[[int], object]) -> Iterator[None]:
        """Call ``listener`` for an earlier signal, and for each one during the block.

        It runs as a signal handler, so it must not raise.
        """
        self._listener = listener
        try:
            if self.first is not None:
                listener(self.first)
            yield
        finally:
            self._listener = None

    def run(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine; a signal cancels it, and is then raised as by ``raise_if_received``."""
        import asyncio

        async def until_signal() -> None:
            loop, task = asyncio.get_running_loop(), asyncio.create_task(work, name="start.step")
            with self.notifying(lambda _: loop.call_soon_threadsafe(task.cancel)):
                await task

        try:
            asyncio.run(until_signal())
        except asyncio.CancelledError:
            self.raise_if_received()
            raise
