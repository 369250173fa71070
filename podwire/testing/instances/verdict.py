"""Decides which errors and exits of the user's program fail a test (pure).

Times are those of the event loop, which in real time all processes of the host share.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.testing.instances.errors import causes_of, is_assertion_type
from podwire.testing.known_exits import REQUESTED_CODES

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

MAX_EXIT_CODE: Final = 255
# A restarted program has recovered when it has been ready for this long.  Many servers open their
# port before they read their files.
STABLE_S: Final = 1.0
# A restart that fails within this time suggests a crash loop, which the next one must outlast.
MAX_LOOP_S: Final = 15.0
# A program may notice a fault only afterwards, as a frozen one must.  TCP's back-off extends this
# to the fault's own length.
MIN_AFTERMATH_S: Final = 2.0
MAX_AFTERMATH_S: Final = 120.0
# The minimum if a fault has destroyed connections or containers, which restart after a back-off.
DESTRUCTION_AFTERMATH_S: Final = 15.0


class Expected(NamedTuple):
    """The failures that the argument ``may_fail`` permits."""

    types: tuple[type[BaseException], ...] = ()
    codes: frozenset[int] = frozenset()

    @classmethod
    def of(cls, may_fail: object, method: Literal["serve", "call", "run"]) -> Expected:
        """Read the argument; raise UsageError for a value that can have no effect."""
        values = may_fail if isinstance(may_fail, tuple | list | set | frozenset) else [may_fail]
        for value in values:
            if problem := _why_ineffective(value, method):
                raise UsageError(f"{method}: may_fail cannot be {value!r}: {problem}")
        types = tuple(each for each in values if isinstance(each, type))
        return cls(types, frozenset(each for each in values if isinstance(each, int)))

    def names(self, error: BaseException) -> bool:
        """Return whether it permits an assertion or a rejection; ``Exception`` includes neither."""
        types = tuple(each for each in self.types if each not in (Exception, BaseException))
        return isinstance(error, types)

    def permits(self, run: Run) -> bool:
        """Return whether it permits an exit, by its code or by the exception that caused it."""
        causes = [] if run.error is None else causes_of(run.error)
        return run.code in self.codes or any(isinstance(each, self.types) for each in causes)


def _why_ineffective(value: object, method: str) -> str:
    if isinstance(value, int) and not isinstance(value, bool):
        if method == "call":
            return "a function has no exit code; name AssertionError or podwire.UsageError"
        if not 0 <= value <= MAX_EXIT_CODE:
            return f"an exit code is between 1 and {MAX_EXIT_CODE}"
        return "this exit code never fails a test" if value in REQUESTED_CODES else ""
    if not (isinstance(value, type) and issubclass(value, BaseException)):
        return "expected an exception class, an exit code, or a tuple of these"
    if method == "run":
        return "the exceptions of another process are not visible; name its exit code"
    if method == "call" and not (is_assertion_type(value) or issubclass(value, PodwireError)):
        return "call() raises the function's own exception; catch it with pytest.raises"
    return "name the exit code" if issubclass(value, SystemExit | KeyboardInterrupt) else ""


@dataclass
class Period:
    """The time of one fault."""

    began_at: float
    ended_at: float = math.inf
    # For this long after its end, it can still cause an exit.
    aftermath_s: float = 0.0

    def heal(self, at: float, *, is_destructive: bool) -> None:
        """Record the end of the fault."""
        least_s = DESTRUCTION_AFTERMATH_S if is_destructive else MIN_AFTERMATH_S
        self.ended_at = at
        self.aftermath_s = max(least_s, min(at - self.began_at, MAX_AFTERMATH_S))

    def covers(self, at: float) -> bool:
        """Return whether the fault can be the cause of something that happened at this time."""
        return self.began_at <= at <= self.ended_at + self.aftermath_s


@dataclass
class Run:
    """A program from one start of its container to its end."""

    began_at: float
    ready_at: float = math.inf
    ended_at: float = math.inf
    # None unless it has exited by itself, rather than by a fault or on request.
    code: int | None = None
    # The exception that has ended served code, including SystemExit.
    error: BaseException | None = None

    @property
    def has_failed(self) -> bool:
        """Whether it has exited with an error."""
        return self.code is not None and self.code not in REQUESTED_CODES


class Exits(NamedTuple):
    """The runs whose exits fail a test."""

    unexcused: list[Run]
    # A fault or the pod's start excuses these as soon as the program recovers.
    unrecovered: list[Run]


def judge_exits(
    runs: Iterable[Run],
    now: float,
    *,
    faults: Collection[Period] = (),
    expected: Expected | None = None,
    awaited_at: float = -math.inf,
) -> Exits:
    """Judge the runs of one pod until ``now``; the test has awaited exits until ``awaited_at``."""
    exits, stable_s = Exits([], []), STABLE_S
    for index, run in enumerate(runs):
        has_ended = run.ended_at <= now
        if min(run.ended_at, now) - run.ready_at >= stable_s or (has_ended and run.code == 0):
            exits.unrecovered.clear()
        if not (has_ended and run.has_failed) or run.ended_at <= awaited_at:
            continue
        if expected is not None and expected.permits(run):
            continue
        is_starting = run.ended_at < run.ready_at or bool(exits.unrecovered)
        is_excusable = is_starting or any(each.covers(run.ended_at) for each in faults)
        (exits.unrecovered if is_excusable else exits.unexcused).append(run)
        length_s = run.ended_at - run.began_at
        stable_s = STABLE_S + (2 * length_s if index and length_s <= MAX_LOOP_S else 0)
    return exits


def count_failed_since(runs: Sequence[Run], at: float) -> int:
    """Return how many of the runs that began after a time have failed."""
    return sum(run.has_failed for run in runs if run.began_at >= at)
