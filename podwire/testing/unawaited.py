"""Finds the calls that have no effect, because their ``await`` or ``with`` is missing.

Each call of the user's code is noted until it begins.  Those that remain fail the test or the
cluster's block at its end, or a condition of ``until`` immediately.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import inspect
import sys
import threading
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.testing.event_loop import warn_if_frozen

if TYPE_CHECKING:
    from types import FrameType

Call = Coroutine[Any, Any, Any]

# The time for new tasks to begin the calls that they were given.
TASK_START_S: Final = 0.001
# Of the calls that have not begun; further ones are not checked.
MAX_PENDING: Final = 10_000
# An error lists this many different calls.
MAX_LISTED: Final = 10
MAX_FAILURES: Final = 100


class _Pending(NamedTuple):
    """Where a call was made, and how to correct it."""

    owner: object
    thread: threading.Thread
    problem: str


# The keys are coroutines and blocks.  Threads share it, so each access is a single operation.
_PENDING: Final[dict[object, _Pending]] = {}
# The latest failures of blocks, each with its owner and the tasks that it may end.
_FAILURES: Final[deque[tuple[object, BaseException, set[Any]]]] = deque(maxlen=MAX_FAILURES)
_NOTE_CALL: Final[ContextVar[Callable[[Call], None] | None]] = ContextVar("note_call", default=None)


def expect_use(call: object, owner: object, problem: str) -> None:
    """Note a coroutine or a block that the calling method is about to return to the user's code.

    ``owner`` identifies the cluster for ``reject_unused``.  A block must call ``mark_used``.
    """
    caller = sys._getframe(2)
    if not _is_users(caller):
        return
    _forget_begun()
    if len(_PENDING) < MAX_PENDING:
        problem = f"{caller.f_code.co_filename}:{caller.f_lineno}: {problem}"
        _PENDING[call] = _Pending(owner, threading.current_thread(), problem)


def _is_users(frame: FrameType) -> bool:
    return not frame.f_globals.get("__name__", "").startswith("podwire.")


def never_entered(call: str, keyword: str) -> str:
    """Return the problem of a block that ``keyword`` does not enter."""
    return f"{call} was never entered, so it had no effect: use '{keyword} {call}:'"


def mark_used(call: object) -> None:
    """Note that a block has been entered, or that its misuse has already raised."""
    _PENDING.pop(call, None)


def _forget_begun() -> None:
    """Remove the most recent coroutines as far as they have begun."""
    with contextlib.suppress(KeyError):
        call, pending = _PENDING.popitem()
        while _has_begun(call):
            call, pending = _PENDING.popitem()
        _PENDING[call] = pending


def _has_begun(call: object) -> bool:
    return inspect.iscoroutine(call) and inspect.getcoroutinestate(call) != inspect.CORO_CREATED


def _has_task(call: object) -> bool:
    """Return whether a task will run a coroutine, even if its loop has not got to it yet."""
    return any(isinstance(each, asyncio.Task) for each in gc.get_referrers(call))


def _take_unused(owner: object) -> list[str]:
    """Forget the calls of ``owner``, and describe those that have not begun."""
    problems = []
    for call, pending in _PENDING.copy().items():
        if owner is None:
            # A thread that outlives the test may be just about to begin its call.
            is_due = pending.thread is threading.current_thread() or not pending.thread.is_alive()
        else:
            is_due = pending.owner is owner
        if not is_due or _PENDING.pop(call, None) is None:
            continue
        if inspect.iscoroutine(call):
            if _has_begun(call) or _has_task(call):
                continue
            call.close()
        problems.append(pending.problem)
    return [*dict.fromkeys(problems)][:MAX_LISTED]


@contextlib.contextmanager
def expecting_retrieval(owner: object) -> Generator[None]:
    """Let ``reject_unused`` raise a failure of the block that stays in a background task."""
    try:
        yield
    except BaseException as error:
        if isinstance(error, AssertionError | UsageError) or type(error).__name__ == "Failed":
            _FAILURES.append((owner, error, asyncio.all_tasks()))
        raise


def _take_unretrieved(owner: object) -> list[BaseException]:
    """Forget the failures of ``owner``, and return those that nothing has retrieved."""
    errors = []
    for entry in [each for each in _FAILURES.copy() if owner in (None, each[0])]:
        _FAILURES.remove(entry)
        for task in (each for each in entry[2] if each._log_traceback):
            if entry[1] in getattr(task._exception, "exceptions", [task._exception]):
                errors.append(task.exception())
                errors[-1].add_note("This ended a task that the test never awaited.")
    return errors


def reject_unused(owner: object = None, error: object = None) -> None:
    """Raise UsageError for the calls that never began: those of ``owner``, or else of the test.

    If ``error`` is an exception that already ends the test, it gets them as a note instead.
    """
    __tracebackhide__ = True
    errors = _take_unretrieved(owner)
    if message := "\n".join(_take_unused(owner)):
        errors.append(UsageError(message))
    if not errors:
        return
    first = error if isinstance(error, BaseException) else errors.pop(0)
    for other in errors:
        first.add_note(str(other))
    if first is not error:
        raise first


@contextlib.contextmanager
def rejecting_unused(owner: object = None) -> Generator[None]:
    """Call ``reject_unused`` when the block ends."""
    __tracebackhide__ = True
    try:
        yield
    except BaseException as error:
        reject_unused(owner, error)
        raise
    reject_unused(owner)


def must_be_awaited[Class: type](
    noun: str, owner_of: Callable[[Any], object]
) -> Callable[[Class], Class]:
    """Decorate a class, so that the calls of its and its bases' public coroutines are noted."""

    def decorate(cls: Class) -> Class:
        for base in cls.__mro__:
            for name, member in [*vars(base).items()]:
                if not name.startswith("_") and inspect.iscoroutinefunction(member):
                    setattr(base, name, _noted(member, f"{noun}.{name}(…)", owner_of))
        return cls

    return decorate


def _noted(method: Callable[..., Call], text: str, owner_of: Callable[[Any], object]) -> object:
    problem = f"{text} was never awaited, so it had no effect: use 'await {text}'"

    @functools.wraps(method)
    def noted(self: object, /, *args: Any, **options: Any) -> Call:
        if _is_users(sys._getframe(1)):
            warn_if_frozen()
        call = method(self, *args, **options)
        expect_use(call, owner_of(self), problem)
        if (note := _NOTE_CALL.get()) is not None and call in _PENDING:
            note(call)
        return call

    # ``unittest.mock`` replaces only a coroutine function with an ``AsyncMock``.
    return inspect.markcoroutinefunction(noted)


@contextlib.asynccontextmanager
async def rejecting_unawaited() -> AsyncGenerator[list[Call]]:
    """Raise UsageError if a call of the block never begins; the block can list further calls.

    A lambda cannot await, and a coroutine is always true, so ``all(n.routes(p) for n in nodes)``
    would end the wait of ``until`` without reading anything.
    """
    calls: list[Call] = []
    is_open = True

    def note(call: Call) -> None:
        if is_open:  # a task inherits the context, and may outlive the block
            calls.append(call)

    token = _NOTE_CALL.set(note)
    try:
        try:
            yield calls
        finally:
            is_open = False
            _NOTE_CALL.reset(token)
    except TypeError, AttributeError:  # as from ``node.routes()[0]``
        await _check_started(calls)
        raise
    await _check_started(calls)


def _not_started(calls: list[Call]) -> list[Call]:
    return [each for each in calls if not _has_begun(each)]


async def _check_started(calls: list[Call]) -> None:
    if _not_started(calls):
        await asyncio.sleep(TASK_START_S)
    if forgotten := _not_started(calls):
        for call in forgotten:
            call.close()
        assert inspect.iscoroutine(forgotten[0])
        raise UsageError(
            f"until: {forgotten[0].__name__}() was never awaited; return the call itself, and test "
            "its value in the predicate: until(lambda: node.routes(prefix), lambda routes: not "
            "routes), or for several nodes "
            "until(lambda: asyncio.gather(*(n.routes(prefix) for n in nodes)), all)"
        )
