"""One run of a search: its input, its limit in virtual time, and its outcome."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.testing.instances.errors import is_users

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Mapping

    from podwire.emulator.testing.search.core.guide import Choice, Hits
    from podwire.emulator.testing.search.core.reactor import CodeLocation
    from podwire.emulator.testing.search.core.steps import Step
    from podwire.emulator.testing.search.plan import ChaosPlan

# Cleanup that waits forever, or code that ignores the cancellation, is cancelled again.
CANCEL_AGAIN_S: Final = 400.0
MAX_SHOWN_TASKS: Final = 10


class Run(NamedTuple):
    """See ``ChaosPlan`` for the fields; ``records`` asks for the sites that the run reaches."""

    choice: Choice
    limit_s: int | None
    lengths_s: tuple[float, ...] = ()
    setup_seed: int | None = None
    records: bool = False
    skips_teardown: bool = False

    def having(self, **fields: Any) -> Run:
        """Return the run with other fields of its choice."""
        return self._replace(choice=self.choice._replace(**fields))

    def apply_to(self, plan: ChaosPlan) -> None:
        """Let the plan decide the faults of this run."""
        plan.seed, plan.jitter_us, plan.replay, plan.guidance = self.choice
        plan.lengths_s, plan.setup_seed = self.lengths_s, self.setup_seed
        plan.reached = {} if self.records else None
        plan.teardown.is_allowed = self.skips_teardown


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
    served_errors: tuple[tuple[str, str], ...]
    reached: Mapping[CodeLocation, Hits]
    # Whether each label of ``sometimes`` was ever true.
    labels: Mapping[str, bool]
    # The files whose code ran before the first ``chaos()`` block.
    setup_files: frozenset[str]
    # Whether later runs can begin at the first ``chaos()`` block.
    shares_setup: bool
    # Whether the result may be different with the teardown that the run skipped.
    needs_teardown: bool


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
async def ending_within(limit_s: int | None) -> AsyncGenerator[Callable[[int], None]]:
    """Raise NeverEndsError from the place where the block waits after ``limit_s``.

    The block receives a function that replaces the limit.
    """
    __tracebackhide__ = True
    if limit_s is None:
        yield lambda _: None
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

    def replace(new_s: int) -> None:
        nonlocal limit_s, timer
        timer.cancel()
        limit_s, timer = new_s, loop.call_at(began_at + new_s, expire)

    began_at, timer = loop.time(), loop.call_later(limit_s, expire)
    try:
        yield replace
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
