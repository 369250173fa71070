"""One run of a search: its input, its time limit, and its outcome."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.testing.instances.errors import is_users

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Mapping

    from podwire.testing.search.core.guide import Choice, Hits
    from podwire.testing.search.core.reactor import CodeLocation
    from podwire.testing.search.core.scope import Scope
    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.failure import Failure
    from podwire.testing.search.plan import ChaosPlan
    from podwire.testing.search.replay_file import Replay

# Cleanup that waits forever, or code that ignores the cancellation, is cancelled again.
CANCEL_AGAIN_S: Final = 400.0
MAX_SHOWN_TASKS: Final = 10


class Run(NamedTuple):
    """The input of one run, which a worker copies into the cluster's ``ChaosPlan``."""

    choice: Choice
    # The limit in the time of the test, virtual or real.
    limit_s: int | None
    # The length of each ``chaos()`` block in the run without faults; None outside a search.
    lengths_s: tuple[float, ...] | None = ()
    # If set, the seed for the part of the test before the first block, which runs then share.
    setup_seed: int | None = None
    # Whether the outcome has the sites that the run reaches.
    records: bool = False
    # Whether the run may leave its pods in the cluster; see ``SkippedTeardown``.
    skips_teardown: bool = False
    # Whether its faults begin at their anchors, and whether the outcome has their anchors.
    is_aimed: bool = False
    finds_anchors: bool = False

    def having(self, **fields: Any) -> Run:
        """Return the run with other values for fields of its choice."""
        return self._replace(choice=self.choice._replace(**fields))

    def apply_to(self, plan: ChaosPlan) -> None:
        """Set the fields of a plan that decide the faults of this run."""
        plan.seed = self.choice.seed
        plan.jitter_us = self.choice.jitter_us
        plan.replay = self.choice.steps
        plan.classic = self.choice.classic
        plan.guidance = self.choice.guidance
        plan.lengths_s = self.lengths_s
        plan.setup_seed = self.setup_seed
        plan.reached = {} if self.records else None
        plan.is_aimed = self.is_aimed
        plan.anchored = [] if self.finds_anchors else None
        plan.teardown.is_allowed = self.skips_teardown


class Outcome(NamedTuple):
    """The result of one run, which its process sends to the search."""

    # The type and the place of the error, by which failures are compared; "" if there was none.
    failure: str
    is_skipped: bool
    traceback: str
    # The faults that began.
    injected: tuple[Step, ...]
    # The length of each ``chaos()`` block, and that of the whole test, also in real time.
    lengths_s: tuple[float, ...]
    virtual_s: float
    # Pairs of a target and the node that ran it.
    hosts: tuple[tuple[str, str], ...]
    # The messages of Podwire's warnings, which pytest cannot show from a fork.
    warnings: tuple[str, ...]
    # The lines and labels that its ``chaos()`` blocks have reached, if ``Run.records`` is set.
    reached: Mapping[CodeLocation, Hits]
    # Whether each label of ``sometimes`` was ever true.
    labels: Mapping[str, bool]
    # The files whose code ran before the first ``chaos()`` block.
    setup_files: frozenset[str]
    # Whether later runs can begin at the first ``chaos()`` block.
    shares_setup: bool
    # Whether the result may be different with the teardown that the run skipped.
    needs_teardown: bool
    # The error as a replay file records it.
    error: Failure | None = None
    # What each ``chaos()`` block permitted.
    scopes: tuple[Scope, ...] = ()
    # The faults that took effect, with the times at which they did.
    effective: tuple[Step, ...] = ()
    # The link faults, each with the user's packets that it matched, if known.
    packets: tuple[tuple[Step, int | None], ...] = ()
    # The run's faults with their anchors, if it was asked for these.
    anchored: tuple[Step, ...] = ()
    # The path and the contents of each replay file that the test passed to ``schedule()``.
    scheduled: tuple[tuple[str, Replay], ...] = ()
    # The reason of an ``xfail`` that applies to the run, and whether a pass fails the test.
    xfail_reason: str | None = None
    is_xfail_strict: bool = False
    # A fixture of a wider scope that the run has requested dynamically; it has then ended.
    missing_fixture: str = ""
    # Only in virtual time: whether pytest has reported a failure that the test did not raise, such
    # as that of a subtest or a teardown, and whether fixtures use something outside the process.
    is_only_reported: bool = False
    needs_turns: bool = False
    # Only in real time: pytest's serialized report of a failure, whether the run lacked CPU time,
    # and the highest number of runs that accompanied it.
    report: dict[str, Any] | None = None
    is_starved: bool = False
    others: int = 0


class NeverEndsError(PodwireError):
    """A run reached its time limit."""


def _waits_at(task: asyncio.Task[Any]) -> str:
    """Return the innermost line of the user's code in which a task waits, or ""."""
    place = ""
    waiting: Any = task.get_coro()
    while inspect.iscoroutine(waiting) and (frame := waiting.cr_frame) is not None:
        if is_users(frame.f_code.co_filename):
            place = f"{frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_name}"
        waiting = waiting.cr_await
    return place


def describe_waiting_tasks(test: asyncio.Task[Any]) -> str:
    """Return the lines at which the task of the test and the other tasks wait."""
    lines = [f"the test waits at {_waits_at(test) or 'an unknown place'}"]
    other_places = {_waits_at(task) for task in asyncio.all_tasks() - {test}}
    other_places.discard("")
    for place in sorted(other_places)[:MAX_SHOWN_TASKS]:
        lines.append(f"a task waits at {place}")
    return "\n".join(lines)


class _TimeLimit:
    """Cancels the current task after a time, and records where all tasks were waiting."""

    def __init__(self, limit_s: int) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._task = task
        self._loop = asyncio.get_running_loop()
        self._limit_s = limit_s
        self._began_at = self._loop.time()
        self._timer = self._loop.call_later(limit_s, self._expire)
        # The message for the user, once the limit has been reached.
        self.report = ""

    def replace(self, limit_s: int) -> None:
        """Set another limit, which counts from the same start."""
        self._timer.cancel()
        self._limit_s = limit_s
        self._timer = self._loop.call_at(self._began_at + limit_s, self._expire)

    def close(self) -> None:
        """Stop the timer, and withdraw the cancellations that it has requested."""
        self._timer.cancel()
        if self.report:
            while self._task.uncancel():
                pass

    def _expire(self) -> None:
        if not self.report:
            self.report = (
                f"the test did not end within {self._limit_s} s of virtual time: add the missing "
                f"timeout, or raise the marker's time_limit\n{describe_waiting_tasks(self._task)}"
            )
        self._task.cancel()
        self._timer = self._loop.call_later(CANCEL_AGAIN_S, self._expire)


@contextlib.asynccontextmanager
async def ending_within(limit_s: int | None) -> AsyncGenerator[Callable[[int], None]]:
    """Raise NeverEndsError from the place where the block waits after ``limit_s``.

    The block receives a function that replaces the limit.
    """
    __tracebackhide__ = True
    if limit_s is None:
        yield lambda _: None
        return
    limit = _TimeLimit(limit_s)
    try:
        yield limit.replace
    except (Exception, asyncio.CancelledError) as error:
        if not limit.report:
            raise
        raise NeverEndsError(limit.report).with_traceback(error.__traceback__) from None
    else:
        # The block may have caught the cancellation.
        if limit.report:
            raise NeverEndsError(limit.report)
    finally:
        limit.close()
