"""Ends a thread of a crashed instance without executing another instruction of its code.

A thread can only end by unwinding its stack, and one that stayed parked would keep its memory, make
forks unsafe and block the interpreter's exit.  So the thread raises ``Killed``, and a trace
function raises it again before *every* instruction of every frame.  No ``except`` or ``finally``
block, no ``__exit__`` and no finalizer reaches its first instruction.  ``run_killable``, at the
bottom of the stack, then releases the thread's locks.

A thread that outlasts its instance's exit or shutdown ends in the same way.  So does one that keeps
catching ``Killed``, such as an event loop that logs each exception and continues.
"""

from __future__ import annotations

import _thread
import asyncio
import contextlib
import functools
import gc
import logging
import math
import sys
import threading
import time
import traceback
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances import activity, native_locks
from podwire.testing.instances.holdings import THREAD_HOLDINGS
from podwire.testing.instances.instance import CURRENT, Killed, outside_pods
from podwire.testing.instances.ownership import held_by_the_living
from podwire.testing.instances.shared_local import SharedLocal
from podwire.testing.instances.waiters import end_task, remove_thread_waiter
from podwire.testing.patches.installer import Hook, PatchSet, assign

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType

    from podwire.testing.instances.instance import Instance

LOG: Final = logging.getLogger("podwire")
IMPORT_SYSTEM: Final = ("importlib._bootstrap", "_frozen_importlib")
# These modules keep running, because they maintain the interpreter's state and not the program's:
# the import locks and ``sys.modules``, weak containers, and the hooks that those pass through.
BOOKKEEPING: Final = frozenset(
    {
        *IMPORT_SYSTEM,
        "weakref",
        "_weakrefset",
        __name__,
        PatchSet.__module__,
        "podwire.testing.instances.holdings",
        "podwire.testing.simulation.thread_hooks",
    }
)
# How long a thread waits for the event loop's thread to finish killing its instance.
KILL_TAKES_S: Final = 1.0
POLL_S: Final = 0.001
# In real time, how often a waiting thread checks whether its instance has crashed.
CHECK_S: Final = 0.05
# A thread that gets ``Killed`` more often with the same call stack is ignoring it.  Cleanup gets it
# repeatedly too, but in different calls.
MAX_SAME_KILLS: Final = 10
_sleep: Final = _thread.LockType.acquire


class _ThisThread(SharedLocal):
    # The instance for which it runs a job, and the frame of ``run_killable``.
    instance: Instance | None = None
    bottom: FrameType | None = None
    # While it ends: the steps that follow when its stack has been unwound.
    afterwards: contextlib.ExitStack | None = None
    # How often its job has got ``Killed``, by the hash of the call stack.
    kills: Counter[int] | None = None


_THIS: Final = _ThisThread()
# Threads end one at a time, because each turns the garbage collector off.
_ONE_AT_A_TIME: Final = threading.Lock()


def run_killable(instance: Instance, job: Callable[[], Any]) -> Any:
    """Call a thread's job; raise ``Killed`` if a crash has ended it."""
    if _THIS.instance is not None:
        return job()
    tracer, ident = sys.gettrace(), _thread.get_ident()
    _THIS.instance, _THIS.bottom = instance, sys._getframe()
    instance.threads.add(ident)
    try:
        activity.switch_to(instance)
        return job()
    finally:
        instance.ending_threads.add(ident)
        afterwards = _THIS.afterwards
        _THIS.instance = _THIS.bottom = _THIS.afterwards = _THIS.kills = None
        if afterwards is not None:
            sys.settrace(tracer)
            outside_pods().run(afterwards.close)
        activity.switch_to(None)
        if instance.kills_threads or afterwards is not None:
            others = (instance.threads - {ident}) | {instance.loop_thread}
            outside_pods().run(THREAD_HOLDINGS.release, instance, except_threads=others)
        instance.threads.discard(ident)
        instance.ending_threads.discard(ident)


def is_killable() -> bool:
    """Return whether the caller is a thread of served code that a crash would have to end."""
    instance = _THIS.instance
    return instance is not None and _THIS.afterwards is None and CURRENT.get() is instance


def exit_if_crashed() -> None:
    """End the calling thread if it runs code of a crashed instance, or is overdue."""
    instance = _THIS.instance
    if instance is not None and instance.kills_threads and is_killable():
        raise killed_thread()


def wait_killably(attempt: Callable[[float], bool], timeout: float | None) -> bool:
    """Wait in real time, in steps between which the death of its instance ends the thread."""
    exit_if_crashed()
    if attempt(0):
        return True
    instance = activity.switch_to(None)
    try:
        return _wait_in_steps(attempt, timeout)
    finally:
        if _THIS.afterwards is None:  # an ending thread cannot call other modules
            activity.switch_to(instance)


def _wait_in_steps(attempt: Callable[[float], bool], timeout: float | None) -> bool:
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    while True:
        exit_if_crashed()
        left = max(0.0, deadline - time.monotonic())
        if attempt(min(left, CHECK_S)):
            return True
        if left <= CHECK_S:
            exit_if_crashed()
            return False
        if (instance := _THIS.instance) and instance.is_unwinding and is_killable():
            raise killed_thread()


def killed_thread() -> Killed:
    """Return the exception that ends the calling thread of a dead instance."""
    instance = _THIS.instance
    if instance is not None and _THIS.afterwards is None:
        if instance.kills_threads:
            _begin_exit(instance)
        elif CURRENT.get() is instance and _count_kill() > MAX_SAME_KILLS:
            prepare_remains(instance)
            _begin_exit(instance)
    return Killed()


def _count_kill() -> int:
    """Return how often the calling thread has got ``Killed`` at this place, including now."""
    stack = traceback.walk_stack(sys._getframe())
    place = hash(tuple((frame.f_code, line) for frame, line in stack))
    kills = _THIS.kills = _THIS.kills or Counter()
    kills[place] += 1
    return kills[place]


def prepare_remains(instance: Instance) -> None:
    """Allow some code of an instance that has exited to be disposed of as after a crash."""
    remains = instance.remains
    remains.held_by_the_living = functools.partial(
        held_by_the_living, instance.loop, instance.threads
    )
    remains.has_tasks = True  # they get cancelled, so no thread has to wait for them


class Interrupted(Killed):
    """``Killed`` for another thread.  Python creates it there, before any handler runs."""

    def __init__(self) -> None:
        instance = _THIS.instance
        if instance is not None and instance.kills_threads and _THIS.afterwards is None:
            _begin_exit(instance)


def _begin_exit(instance: Instance) -> None:
    instance.ending_threads.add(_thread.get_ident())
    afterwards = _THIS.afterwards = contextlib.ExitStack()
    frames = []
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame is not _THIS.bottom:
        frames.append(frame)
        frame = frame.f_back
    outside_pods().run(_prepare, instance, frames, afterwards)
    for frame in frames:
        _trace(frame)


def _prepare(instance: Instance, frames: list[FrameType], afterwards: contextlib.ExitStack) -> None:
    _wait_until_killed(instance)
    afterwards.enter_context(_ONE_AT_A_TIME)
    if gc.isenabled():  # the trace function would also stop the finalizers of other code
        gc.disable()
        afterwards.callback(gc.enable)
    afterwards.enter_context(_QUIET.installed())
    loop = asyncio._get_running_loop()
    if loop is not None:
        _abandon_loop(instance, loop, afterwards)
    instance.remains.add_frames(frames)
    for frame in frames:
        remove_thread_waiter(frame)
    afterwards.callback(_release_native_locks, instance, native_locks.find(frames))


def _release_native_locks(instance: Instance, locks: list[Any]) -> None:
    for name in native_locks.release(locks):
        text = (
            f"A killed thread of pod {instance.namespace}/{instance.pod} may still hold a {name}. "
            "This native lock does not record its owner, so Podwire cannot release it, and code "
            "that needs it may wait forever. If that happens, start the program with run()."
        )
        LOG.warning("%s", text)  # the test may never reach the end of its block
        instance.errors.add_warning(text)


def _wait_until_killed(instance: Instance) -> None:
    """Wait until the instance's buffers are empty and its tasks have ended."""
    deadline = time.monotonic() + KILL_TAKES_S
    never = _thread.allocate_lock()
    while not instance.remains.has_tasks and time.monotonic() < deadline:
        _sleep(never, True, POLL_S)


def _abandon_loop(instance: Instance, loop: Any, afterwards: contextlib.ExitStack) -> None:
    """Dispose of an event loop that the thread itself runs."""
    tasks = asyncio.all_tasks(loop)
    for task in tasks - {asyncio.current_task(loop)}:
        end_task(task)
    instance.remains.loops.append(loop)
    instance.remains.add([*tasks, *gc.get_referents(loop)])
    afterwards.callback(_close_loop, loop)


def _close_loop(loop: Any) -> None:
    for task in asyncio.all_tasks(loop):
        end_task(task)
    asyncio._set_running_loop(None)
    if isinstance(loop, asyncio.BaseEventLoop):
        assign("asyncio.BaseEventLoop: _thread_id", loop, None)
        loop.close()


class _Tracer(functools.partial[None]):
    """The trace function of one frame.

    When a trace function raises, Python turns tracing off and drops the function.  That is the
    moment to turn it on again.
    """

    def __del__(self) -> None:
        frame, afterwards = self.args
        if afterwards is _THIS.afterwards:
            _trace(frame)


def _trace(frame: FrameType) -> None:
    if tracer := _on_call(frame):
        assign("types.FrameType: f_trace", frame, tracer)
        assign("types.FrameType: f_trace_opcodes", frame, True)
        sys.settrace(_on_call)


def _on_call(frame: FrameType, *_: object) -> Any:
    if frame.f_globals.get("__name__") in BOOKKEEPING:
        return None
    assign("types.FrameType: f_trace_opcodes", frame, True)
    return _Tracer(_on_event, frame, _THIS.afterwards)


def _on_event(_frame: FrameType, _exit: object, _same: FrameType, event: str, _: object) -> None:
    if event in ("line", "opcode"):
        raise Killed


def _unraisable(report: Hook, details: Any) -> None:
    """Drop the reports of the finalizers that the trace function has stopped."""
    if _THIS.afterwards is None:
        report(details)


_QUIET: Final = PatchSet({"sys: unraisablehook": _unraisable})
