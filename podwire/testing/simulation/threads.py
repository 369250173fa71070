"""Schedules the threads of a simulation: one runs at a time, and the clock waits for it.

A thread runs until it ends or has to wait.  The event loop resumes the threads that can continue,
in the order of their creation, before it advances the clock.

At the end of the test, calls in thread pools that are still waiting get ``SystemExit``.  Other
threads continue in real time.
"""

from __future__ import annotations

import _thread
import contextlib
import math
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.clock import unfrozen_s
from podwire.emulator.base.cpython.abandoned_threads import abandon_at_exit, make_abandonable
from podwire.emulator.base.cpython.interrupts import request_exit
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.sim.loop import StalledError
from podwire.testing.instances import activity
from podwire.testing.instances.instance import CURRENT, State
from podwire.testing.instances.thread_exit import killed_thread
from podwire.testing.patches.installer import assign
from podwire.testing.simulation.membership import THREAD, member_of

if TYPE_CHECKING:
    import threading
    from collections.abc import Callable
    from types import FrameType

    from podwire.testing.instances.instance import Instance
    from podwire.testing.simulation.simulation import Simulation

# For how long, in real time, a thread may keep the clock from advancing.
STUCK_AFTER_S: Final = 30.0
# How often the event loop looks at such a thread.
CHECK_S: Final = 3.0
# A call in a thread pool is endless if it has also taken this much virtual time.
ENDLESS_AFTER_S: Final = 3600.0
# A loop that is never idle lets the threads run after this many iterations.
MAX_BUSY_ITERATIONS: Final = 64
# Python's default depends on the number of CPUs.
DEFAULT_POOL_THREADS: Final = 32
# How long the blocked event loop waits for a thread outside the simulation, in each attempt.
POLL_S: Final = 0.002
# How often a thread of an exited instance is interrupted; one that ignores it is then killed.
MAX_KILLS: Final = 50
_RESOLUTION_S: Final = 1e-9
_acquire: Final = _thread.LockType.acquire


class Worker:
    """A thread of the simulation, and what it waits for."""

    def __init__(self, thread: threading.Thread) -> None:
        self.thread = thread
        self.can_continue: Callable[[], object] = lambda: True
        self.deadline = math.inf
        # The virtual and the real time at which its current call of a thread pool first waited.
        self.call_began: tuple[float, float] | None = None
        # The served program whose code it runs.
        self.owner = CURRENT.get()
        self.has_ended = False
        # Whether the simulation has stopped scheduling the thread, which then runs in real time.
        self.is_released = False
        # The event loop releases ``resumed`` to start a turn, and the thread ``paused`` to end it.
        self.resumed, self.paused = _thread.allocate_lock(), _thread.allocate_lock()
        _acquire(self.resumed)
        _acquire(self.paused)

    @property
    def is_stopped(self) -> bool:
        """Whether its program is frozen or dead."""
        return self.owner is not None and self.owner.state is not State.RUNNING

    @property
    def is_interrupted(self) -> bool:
        """Whether it must raise the exception of a signal handler."""
        owner = self.owner
        return bool(owner and owner.interruption and owner.main_thread is self.thread)

    def frame(self) -> FrameType | None:
        """Return the innermost frame of the thread."""
        return sys._current_frames().get(self.thread.ident or 0)


class Threads:
    """The threads that simulated code has started."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._loop = simulation.loop
        self._workers: dict[threading.Thread, Worker] = {}
        self._pools: dict[ThreadPoolExecutor | None, ThreadPoolExecutor] = {}
        self._busy_iterations = 0
        # Whether simulated code has ever started a thread.
        self.is_used = False
        # The error of a rejected native call, for whose result a thread may wait forever.
        self.lost_call = ""

    def adopt(self, thread: threading.Thread, start: Callable[[threading.Thread], None]) -> None:
        """Start a thread, which waits for its turn."""
        worker, run = Worker(thread), thread.run

        def run_in_turn() -> None:
            _acquire(worker.resumed)
            del thread.run
            if not worker.is_released:
                THREAD.enter(self._simulation, worker)
            try:
                run()
            finally:
                THREAD.leave()
                worker.has_ended = True
                if not worker.is_released:
                    worker.paused.release()

        self.is_used = True
        assign("threading.Thread: run", thread, run_in_turn)
        with member_of(None):
            make_abandonable(thread)
            start(thread)
        self._workers[thread] = worker

    def owns(self, thread: threading.Thread) -> bool:
        """Return whether a thread belongs to the simulation and has not ended."""
        return thread in self._workers

    def pool(self, wanted: ThreadPoolExecutor | None) -> ThreadPoolExecutor:
        """Return the pool, or a substitute if its threads were started outside the simulation."""
        if wanted is not None and (wanted._shutdown or all(map(self.owns, wanted._threads))):
            return wanted
        if wanted not in self._pools:
            self._pools[wanted] = ThreadPoolExecutor(
                DEFAULT_POOL_THREADS if wanted is None else wanted._max_workers,
                initializer=getattr(wanted, "_initializer", None),
                initargs=getattr(wanted, "_initargs", ()),
            )
        return self._pools[wanted]

    # Waiting

    def sleep(self, seconds: float) -> None:
        """Let virtual time pass.  In the event loop's thread, this blocks the whole cluster."""
        if THREAD.worker is None and not self._workers:
            self._loop.advance(seconds)
        else:
            self.wait(lambda: False, self._loop.time() + seconds)

    def wait(self, condition: Callable[[], object], deadline: float) -> None:
        """Block until a condition holds, the virtual deadline passes or the simulation ends."""
        worker = THREAD.worker
        if worker is None:
            with member_of(None), activity.Waiting():
                self._block_loop(condition, deadline)
            return
        if not worker.is_released:
            self._note_call(worker, deadline)
            worker.can_continue, worker.deadline = condition, deadline
            worker.owner = CURRENT.get()
            with activity.Waiting():
                worker.paused.release()
                _acquire(worker.resumed)
            if worker.is_stopped and not worker.is_released:
                raise killed_thread()
            if worker.owner is not None:
                worker.owner.check_interruption()
        if worker.is_released:
            THREAD.leave()
            if worker.call_began is not None:
                raise SystemExit  # otherwise its pool would block Python's exit

    def is_past(self, deadline: float) -> bool:
        """Return whether a virtual deadline has passed."""
        return deadline <= self._loop.time() + _RESOLUTION_S

    def _note_call(self, worker: Worker, deadline: float) -> None:
        now = self._loop.time()
        if not _is_in_pool_call(sys._getframe()):
            worker.call_began = None
        elif worker.call_began is None or now + ENDLESS_AFTER_S / 2 < deadline < math.inf:
            with member_of(None):  # one long sleep is not endless
                began = now if deadline == math.inf else deadline
                worker.call_began = (began, unfrozen_s())

    def _block_loop(self, condition: Callable[[], object], deadline: float) -> None:
        stuck_at = unfrozen_s() + STUCK_AFTER_S
        while not (condition() or self.is_past(deadline)):
            if unfrozen_s() > stuck_at:
                abandon_at_exit(self._workers)
                raise StalledError(
                    f"a blocking call has stopped the event loop for {STUCK_AFTER_S:g} s of real "
                    "time: move it to a thread, for example with asyncio.to_thread"
                )
            if self.run_ready():
                continue
            if (following := min(deadline, self._next_deadline())) < math.inf:
                self._loop.advance(following - self._loop.time())
            else:
                time.sleep(POLL_S)

    # Scheduling, in the event loop's thread

    def before_waiting(self, timeout: float | None) -> float | None:
        """Run the threads that can continue; return how far the loop may advance the clock."""
        if not self._workers:
            return timeout
        self._busy_iterations += 1
        if timeout == 0 and self._busy_iterations < MAX_BUSY_ITERATIONS:
            return 0
        self._busy_iterations = 0
        with member_of(None):
            self._check_endless()
            if self.run_ready():
                return 0
        left = self._next_deadline() - self._loop.time()
        return timeout if left == math.inf else min(left, math.inf if timeout is None else timeout)

    def run_ready(self) -> bool:
        """Give each thread that can continue one turn; return whether there was one."""
        has_run = False
        for worker in list(self._workers.values()):
            is_due = worker.is_interrupted or self.is_past(worker.deadline)
            if not worker.is_stopped and (is_due or worker.can_continue()):
                self._resume(worker)
                has_run = True
        return has_run

    def end(self, owner: Instance) -> None:
        """Raise ``Killed`` where the threads of a dead instance wait, until they have left it."""
        with member_of(None):
            for worker in list(self._workers.values()):
                for _ in range(MAX_KILLS):
                    if worker.owner is not owner or worker.has_ended:
                        break
                    self._resume(worker)

    def _next_deadline(self) -> float:
        running = (each for each in self._workers.values() if not each.is_stopped)
        return min((each.deadline for each in running), default=math.inf)

    def _resume(self, worker: Worker) -> None:
        activity.switch_to(None)
        worker.resumed.release()
        try:
            self._wait_until_paused(worker)
        except BaseException:
            abandon_at_exit(self._workers)  # the others may wait for this one
            self._release(worker)
            # Interrupts Python code, which would otherwise keep the process from exiting.
            request_exit(worker.thread.ident or 0)
            raise
        if worker.has_ended:
            worker.thread.join(STUCK_AFTER_S)
            del self._workers[worker.thread]

    def _wait_until_paused(self, worker: Worker) -> None:
        waited_s, step_s = 0.0, min(CHECK_S, STUCK_AFTER_S)
        while not _acquire(worker.paused, True, step_s):
            if _is_in_debugger(worker.frame()):
                waited_s = 0.0
            elif self.lost_call:
                raise UsageError(self.lost_call)
            elif (waited_s := waited_s + step_s) >= STUCK_AFTER_S:
                raise _stalled(worker, f"has run for {STUCK_AFTER_S:g} s of real time")

    def _check_endless(self) -> None:
        for worker in self._workers.values():
            began = worker.call_began
            if (
                began is not None
                and not worker.is_stopped
                and self._loop.time() > began[0] + ENDLESS_AFTER_S
                and unfrozen_s() > began[1] + STUCK_AFTER_S
            ):
                error = _stalled(worker, f"has waited for {ENDLESS_AFTER_S:g} s of virtual time")
                abandon_at_exit(self._workers)
                self._release(worker)
                raise error

    def _release(self, worker: Worker) -> None:
        del self._workers[worker.thread]
        worker.is_released = True
        with contextlib.suppress(RuntimeError):
            worker.resumed.release()

    def close(self) -> None:
        """End the unfinished calls in thread pools, and return all threads to real time."""
        for pool in self._pools.values():
            pool.shutdown(wait=False, cancel_futures=True)
        for worker in list(self._workers.values()):
            self._release(worker)


def _stalled(worker: Worker, what: str) -> StalledError:
    frames = traceback.extract_stack(worker.frame())
    own = (__file__.rpartition("/")[0], assign.__code__.co_filename)
    stack = "".join(traceback.format_list([f for f in frames if not f.filename.startswith(own)]))
    return StalledError(
        f"thread {worker.thread.name!r} {what} without finishing. In virtual time, a thread must "
        f"end, and may wait only with time.sleep, locks, queues and futures. It is at:\n{stack}"
    )


def _is_in_pool_call(frame: FrameType) -> bool:
    """Return whether a thread runs a call for a pool of concurrent.futures or anyio."""
    callee: Any = None
    for each, _ in traceback.walk_stack(frame):
        name, module = each.f_code.co_qualname, each.f_globals.get("__name__")
        if (module, name) == ("concurrent.futures.thread", "_WorkItem.run"):
            return True
        if (module, name) == ("anyio._backends._asyncio", "WorkerThread.run"):
            return bool(callee != "Queue.get")
        callee = name
    return False


def _is_in_debugger(frame: FrameType | None) -> bool:
    return frame is not None and any(
        str(each.f_globals.get("__name__")).startswith(("bdb", "pydevd", "_pydevd"))
        for each, _ in traceback.walk_stack(frame)
    )
