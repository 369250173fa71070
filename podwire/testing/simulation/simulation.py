"""A simulated event loop that runs a user's coroutines, one after the other."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import random
import signal
import threading
import traceback
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Final, Self

from podwire.emulator.base.cpython.abandoned_threads import call_before_joining
from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.net.sim.loop import NotSimulatedError, SimLoop
from podwire.emulator.net.sim.world import EPOCH_S, World
from podwire.testing.instances import activity
from podwire.testing.instances.instance import instance_on, rejection
from podwire.testing.simulation import (
    certificates,
    clocks,
    entropy,
    process_pools,
    thread_hooks,
)
from podwire.testing.simulation.callback_jitter import CallbackJitter
from podwire.testing.simulation.clock_libraries import TickingDates
from podwire.testing.simulation.descriptors import Descriptors
from podwire.testing.simulation.membership import member_of
from podwire.testing.simulation.threads import Threads
from podwire.testing.start_date import unix_time

if TYPE_CHECKING:
    import datetime
    from collections.abc import Callable, Coroutine, Generator


# The simulations that have not been closed, each with the process and the thread that created it.
_OPEN: Final[dict[Simulation, tuple[int, threading.Thread]]] = {}


def default_jitter_us(seed: int) -> int | None:
    """Return the jitter limit of a run outside a search; see ``Jitter.set``.

    A seed other than the default orders simultaneous arrivals, but adds no other delays.
    """
    return 0 if seed else None


class ThreadedLoop(SimLoop):
    """A simulated loop that also runs functions in threads."""

    threads: Threads
    descriptors: Descriptors
    _chosen_executor: ThreadPoolExecutor | None = None

    def uses_portable_order(self) -> bool:
        """Return False in served code, which must behave as its version of Python does."""
        return instance_on(self) is None

    def set_default_executor(self, executor: Executor) -> None:
        if not isinstance(executor, ThreadPoolExecutor):
            raise TypeError("executor must be ThreadPoolExecutor instance")
        if (instance := instance_on(self)) is not None:
            instance.default_executor = executor
        else:
            self._chosen_executor = executor

    def run_in_executor(  # type: ignore[override]
        self, executor: Any, func: Callable[..., Any], *args: Any
    ) -> Any:
        if (instance := instance_on(self)) is not None:
            executor = executor or instance.default_executor
        executor = executor or self._chosen_executor or self.threads.pool(None)
        if type(executor).__name__ == "ProcessPoolExecutor":
            raise rejection(NotSimulatedError("a process pool is not available in virtual time"))
        return asyncio.wrap_future(executor.submit(func, *args), loop=self)


class Simulation:
    """A world and its loop.

    Between calls of ``run``, nothing runs and the clocks are real, so the process may fork.
    """

    def __init__(self, seed: int, start_date: datetime.date | str | None = None) -> None:
        epoch_s = EPOCH_S if start_date is None else unix_time(start_date)
        with contextlib.ExitStack() as patches:
            patches.enter_context(clocks.installed())
            for module in (entropy, thread_hooks, certificates, process_pools):
                patches.enter_context(module.PATCHES.installed())
            self.until_closed = patches.pop_all()
        self.loop = ThreadedLoop()
        self.world = World(self.loop, seed, epoch_s)
        self.ticking_dates = TickingDates(self.world.clock)
        self.loop.after_advancing(self.ticking_dates.advance)
        self.until_closed.callback(self.ticking_dates.rewind)
        self.threads = self.loop.threads = Threads(self)
        self.loop.descriptors = Descriptors(self.loop)
        self.loop.before_waiting(self._before_waiting)
        # What ``os.urandom`` returns.
        self.entropy = seeded_rng(seed, "entropy")
        self._callback_jitter: CallbackJitter | None = None
        self._interruption: BaseException | None = None
        self._runner = asyncio.Runner(loop_factory=lambda: self.loop)
        self.until_closed.enter_context(entropy.seeded_random(seed))
        _OPEN[self] = os.getpid(), threading.current_thread()
        _register_exit_handler()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def reseed(self, seed: int, jitter_us: int | None = None) -> None:
        """Derive all further randomness from ``seed``; see ``Jitter.set`` for the limit."""
        self.loop.jitter.set(jitter_us, seeded_rng(seed, "jitter"))
        if self._callback_jitter is not None:
            self._callback_jitter.close()
            self._callback_jitter = None
        if jitter_us:
            rng = seeded_rng(seed, "callbacks")
            self._callback_jitter = CallbackJitter(self.loop, jitter_us, rng)
        self.world.reseed(seed)
        self.entropy = seeded_rng(seed, "entropy", "reseeded")
        random.seed(seed)

    def decide_ties(self) -> None:
        """Let the seed order simultaneous arrivals, unless it is the default."""
        seed = self.world.seed
        self.loop.jitter.set(default_jitter_us(seed), seeded_rng(seed, "jitter"))

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to completion."""
        __tracebackhide__ = True
        with self._watching_alarm(), member_of(self):
            try:
                return self._runner.run(main)
            except BaseException:
                self._interruption = None
                # If the loop itself raised, the coroutine must still leave its blocks.
                for task in asyncio.all_tasks(self.loop):
                    if task.get_coro() is main:
                        self._cancel_and_finish(task)
                raise
            finally:
                activity.switch_to(None)

    def _cancel_and_finish(self, task: asyncio.Task[Any]) -> None:
        task.cancel()
        with contextlib.suppress(Exception, asyncio.CancelledError):
            while not task.done():
                # A stuck thread is ended with SystemExit, which stops the loop if a task awaits it.
                with contextlib.suppress(SystemExit):
                    self.loop.run_until_complete(task)

    @contextlib.contextmanager
    def _watching_alarm(self) -> Generator[None]:
        """End the run if a SIGALRM handler raises, as that of pytest-timeout does.

        Otherwise, its exception would end only the cluster's task that happened to run.
        """
        handler = signal.getsignal(signal.SIGALRM)
        if not callable(handler) or threading.current_thread() is not threading.main_thread():
            yield
            return

        def on_alarm(number: int, frame: Any) -> None:
            try:
                handler(number, frame)
            except BaseException as error:
                self._interruption = error
                raise

        signal.signal(signal.SIGALRM, on_alarm)
        try:
            yield
        finally:
            if signal.getsignal(signal.SIGALRM) is on_alarm:
                signal.signal(signal.SIGALRM, handler)

    def _before_waiting(self, timeout: float | None) -> float | None:
        if self._interruption is not None:
            raise self._interruption
        timeout = self.threads.before_waiting(timeout)
        if timeout != 0 and self.loop.descriptors.schedule_ready():
            return 0
        return timeout

    def close(self) -> None:
        """Cancel the remaining tasks, close the loop and restore the standard library."""
        if _OPEN.pop(self, None) is None:
            return
        with self.until_closed, contextlib.closing(self.threads):
            try:
                self.threads.run_ready()
            finally:
                with member_of(self):
                    self._runner.close()


@functools.cache
def _register_exit_handler() -> None:
    call_before_joining(_close_all)


def _close_all() -> None:
    """Close the open simulations at exit, or Python would wait for their threads forever."""
    for simulation, (process, thread) in reversed(_OPEN.copy().items()):
        is_in_use = thread is not threading.current_thread() and thread.is_alive()
        if process == os.getpid() and not is_in_use and not simulation.loop.is_running():
            try:
                simulation.close()
            except Exception:  # it would skip the rest of Python's shutdown of threads
                traceback.print_exc()
