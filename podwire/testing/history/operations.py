"""Operations, and the acknowledged writes among them that a server has lost (pure)."""

from __future__ import annotations

import contextlib
import copy
import itertools
import math
import reprlib
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Sequence

# A report lists this many groups of lost writes, so that it fits on a screen.
MAX_GROUPS: Final = 10


@dataclass(eq=False)
class Operation:
    """One request of a client in a ``History``.

    ``value`` is what a write has sent, or what the test has assigned as the result of a read.
    ``outcome`` is ``"ok"`` if the server has acknowledged the operation, ``"failed"`` if it
    certainly had no effect, and otherwise ``"unknown"``.  ``error`` describes the exception that
    ended it.  The times are Unix times on the cluster's clock; ``ended_at`` is infinite until the
    operation ends.
    """

    function: str
    is_write: bool
    key: Any
    value: Any
    began_at: float
    ended_at: float = math.inf
    outcome: Literal["ok", "failed", "unknown"] = "unknown"
    error: str = ""

    def __post_init__(self) -> None:
        # Distinguishes a read whose result is None from a read without a result.
        self._has_value = self.is_write

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if name == "value":
            self._has_value = True


class FaultSpan(NamedTuple):
    """A fault's description and times; the end of an active one is infinite."""

    text: str
    began_at: float
    ended_at: float


def snapshot(value: Any) -> Any:
    """Return a deep copy of a value, or the value itself if it has no copy that equals it."""
    with contextlib.suppress(Exception):  # copying and comparing run the code of any class
        if (copied := copy.deepcopy(value)) == value:
            return copied
    return value


def acknowledged_writes(events: Iterable[Operation]) -> list[Operation]:
    """Return the successful writes that both begin and end in ``events``."""
    return [
        operation
        for operation, count in Counter(events).items()
        if count == 2 and operation.is_write and operation.outcome == "ok"
    ]


def check_unique(writes: Iterable[Operation]) -> None:
    """Raise UsageError if two keys have the same value; a repetition for one key is a retry."""
    first_writes: dict[str, Operation] = {}
    for write in writes:
        first = first_writes.setdefault(repr(write.value), write)  # values can be unhashable
        if first.key != write.key and first.value == write.value:
            raise UsageError(
                f"history: {reprlib.repr(write.value)} was written to the keys {first.key!r} and "
                f"{write.key!r}, so one write would hide the loss of the other; record unique "
                "values, such as (key, value)"
            )


def is_stored(write: Operation, stored: Collection[Any]) -> bool:
    """Return whether a write's value is in ``stored``; raises UsageError."""
    try:
        return write.value in stored
    except TypeError as error:
        raise UsageError(
            f"history: cannot look up {reprlib.repr(write.value)} in stored ({error}); pass a list"
        ) from None


def describe_losses(
    lost: Sequence[Operation], faults: Sequence[FaultSpan], format_time: Callable[[float], str]
) -> list[str]:
    """Return lines that list lost writes, grouped by the faults during and after them."""

    def fault_lines(write: Operation) -> list[str]:
        lines = [
            f"  during: {describe(fault)}"
            for fault in faults
            if fault.began_at <= write.ended_at and write.began_at <= fault.ended_at
        ]
        lines = lines or ["  during: no fault"]
        # A crash also loses what was acknowledged before it.
        if later := [fault for fault in faults if fault.began_at > write.ended_at]:
            lines.append(f"  before: {describe(min(later, key=lambda fault: fault.began_at))}")
        return lines

    def describe(fault: FaultSpan) -> str:
        return f"{fault.text} ({period(fault.began_at, fault.ended_at)})"

    def period(first: float, last: float) -> str:
        if first == last:
            return f"at {format_time(first)}"
        if math.isinf(last):
            return f"since {format_time(first)}"
        return f"from {format_time(first)} to {format_time(last)}"

    report: list[str] = []
    remaining = len(lost)
    groups = itertools.groupby(sorted(lost, key=lambda write: write.ended_at), fault_lines)
    for lines, group in itertools.islice(groups, MAX_GROUPS):
        writes = [*group]
        values = reprlib.repr([write.value for write in writes])
        when = period(writes[0].ended_at, writes[-1].ended_at)
        report += [f"{len(writes)} acknowledged {when}: {values}", *lines]
        remaining -= len(writes)
    if remaining:
        report.append(f"and {remaining} more")
    return report
