"""Finds the calls that a condition of ``until`` does not await.

A lambda cannot await, and a coroutine is always true, so ``all(n.routes(p) for n in nodes)`` would
end the wait without reading anything.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextvars import ContextVar
from typing import Any, Final, TypeVar, cast

from podwire.emulator.base.errors import UsageError

Call = Coroutine[Any, Any, Any]
Method = TypeVar("Method", bound=Callable[..., Call])

# The time for new tasks to begin the calls that they were given.
TASK_START_S: Final = 0.001

_NOTE_CALL: Final[ContextVar[Callable[[Call], None] | None]] = ContextVar("note_call", default=None)


def must_be_awaited(method: Method) -> Method:
    """Decorate an asynchronous method, so that ``rejecting_unawaited`` sees its calls."""

    @functools.wraps(method)
    def noted(*args: Any, **options: Any) -> Call:
        call = method(*args, **options)
        if (note := _NOTE_CALL.get()) is not None:
            note(call)
        return call

    return cast("Method", noted)


@contextlib.asynccontextmanager
async def rejecting_unawaited() -> AsyncGenerator[list[Call]]:
    """Raise UsageError if a call of the block never begins; the block can list further calls."""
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
    except (TypeError, AttributeError):  # as from ``node.routes()[0]``
        await _check_started(calls)
        raise
    await _check_started(calls)


def _not_started(calls: list[Call]) -> list[Call]:
    return [each for each in calls if inspect.getcoroutinestate(each) == inspect.CORO_CREATED]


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
