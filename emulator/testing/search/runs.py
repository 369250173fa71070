"""One run of a search: its input, its limit in virtual time, and its outcome."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.testing.instances.errors import is_users

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.testing.search.core.steps import Step

# Cleanup that waits forever, or code that ignores the cancellation, is cancelled again.
CANCEL_AGAIN_S: Final = 400.0
MAX_SHOWN_TASKS: Final = 10


class Run(NamedTuple):
    """``steps`` is None for faults that are drawn from the seed."""

    seed: int
    steps: tuple[Step, ...] | None
    limit_s: int | None
    lengths_s: tuple[float, ...] = ()


class Outcome(NamedTuple):
    """``failure`` identifies the kind and place of the error, and is empty if there was none."""

    failure: str
    is_skipped: bool
    traceback: str
    injected: tuple[Step, ...]
    lengths_s: tuple[float, ...]
    virtual_s: float
    hosts: tuple[tuple[str, str], ...]
    # The place and the description of each error in served code.
    served_errors: tuple[tuple[str, str], ...] = ()


class NeverEndsError(PodwireError):
    """A run reached its limit in virtual time."""


def _waits_at(task: asyncio.Task[Any]) -> str:
    """Return the innermost line of the user's code in which a task waits, or ""."""
    place = ""
    waiting: Any = task.get_coro()
    while inspect.iscoroutine(waiting) and (frame := waiting.cr_frame) is not None:
        if is_users(frame.f_code.co_filename):
            place = f"{frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_name}"
        waiting = waiting.cr_await
    return place


@contextlib.asynccontextmanager
async def ending_within(limit_s: int | None) -> AsyncGenerator[None]:
    """Raise NeverEndsError from the place where the block waits after ``limit_s``."""
    __tracebackhide__ = True
    if limit_s is None:
        yield
        return
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    lines: list[str] = []
    timer: asyncio.TimerHandle

    def expire() -> None:
        nonlocal timer
        if not lines:
            others = sorted({_waits_at(each) for each in asyncio.all_tasks() - {task}} - {""})
            lines.append(
                f"the test did not end within {limit_s} s of virtual time: add the missing "
                "timeout, or raise the marker's time_limit"
            )
            lines.append(f"the test waits at {_waits_at(task) or 'an unknown place'}")
            lines.extend(f"a task waits at {place}" for place in others[:MAX_SHOWN_TASKS])
        task.cancel()
        timer = loop.call_later(CANCEL_AGAIN_S, expire)

    timer = loop.call_later(limit_s, expire)
    try:
        yield
    except (Exception, asyncio.CancelledError) as error:
        if not lines:
            raise
        raise NeverEndsError("\n".join(lines)).with_traceback(error.__traceback__) from None
    else:
        if lines:
            raise NeverEndsError("\n".join(lines))
    finally:
        timer.cancel()
        while lines and task.uncancel():
            pass
