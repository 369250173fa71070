"""``podwire.History``: records operations with the cluster's clock.

The history copies a written value when its block begins, and a result when it exits.  It keeps a
reference to an object that cannot be copied or is compared by identity.

Writes of equal values count as retries of one write, so one stored copy satisfies them all.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import reprlib
import time
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.history.jepsen import format_history
from podwire.testing.history.operations import (
    FaultSpan,
    Operation,
    acknowledged_writes,
    check_unique,
    describe_losses,
    is_stored,
    snapshot,
)
from podwire.testing.history.outcomes import Errors, ExpectedErrors
from podwire.testing.unawaited import expect_use, mark_used, never_entered

if TYPE_CHECKING:
    import os
    from collections.abc import Collection, Generator
    from contextlib import AbstractContextManager

    from podwire.testing.journal import Journal

# About 300 MB.  Further operations are rejected, because dropping any could hide a lost write.
MAX_OPERATIONS: Final = 1_000_000
# The name of a function is exported as an EDN keyword.
FUNCTION: Final = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")


class History:
    """The operations of a test's clients, which ``Cluster.history`` creates.

        with history.write(7):
            await redis.sadd("numbers", 7)

    Tasks, threads and pods can share one history.  ``str(history)`` counts the outcomes.
    """

    def __init__(self, journal: Journal, unknown: Errors, failed: Errors) -> None:
        self._expected = ExpectedErrors(unknown, failed)
        self._journal = journal
        # Chosen now, because an operation in a thread cannot find the simulation.
        world = getattr(asyncio._get_running_loop(), "world", None)
        self._now = time.time if world is None else world.clock.time
        self._created_at = self._now()
        self._operations: list[Operation] = []
        # Each operation when it began, and again when it ended.  Times can be equal.
        self._events: list[Operation] = []

    @property
    def operations(self) -> list[Operation]:
        """All operations, in the order in which they began."""
        return [*self._operations]

    def write(
        self, value: Any, *, key: Any = None, function: str = "write"
    ) -> AbstractContextManager[Operation]:
        """Record the ``with`` block as a write.  ``key`` and ``function`` are for ``export``."""
        block = _Block(self._record(function, key, value, is_write=True))
        expect_use(block, self._journal, never_entered("history.write(…)", "with"))
        return block

    def read(self, *, key: Any = None, function: str = "read") -> AbstractContextManager[Operation]:
        """Record the ``with`` block as a read.  Assign its result to the operation's ``value``."""
        block = _Block(self._record(function, key, None, is_write=False))
        expect_use(block, self._journal, never_entered("history.read(…)", "with"))
        return block

    @contextlib.contextmanager
    def _record(
        self, function: str, key: Any, value: Any, *, is_write: bool
    ) -> Generator[Operation]:
        if not FUNCTION.fullmatch(str(function)):
            raise UsageError(f"history: function must be a word such as 'put', got {function!r}")
        if len(self._operations) >= MAX_OPERATIONS:
            raise UsageError(f"history: more than {MAX_OPERATIONS} operations; pace the clients")
        operation = Operation(function, is_write, snapshot(key), snapshot(value), self._now())
        self._operations.append(operation)
        self._events.append(operation)
        try:
            yield operation
        except BaseException as error:
            operation.error = repr(error)
            if (outcome := self._expected.outcome_of(error)) is None:
                raise
            operation.outcome = outcome
        else:
            operation.outcome = "ok"
        finally:
            if operation._has_value:  # the block may have assigned it
                operation.value = snapshot(operation.value)
            operation.ended_at = self._now()
            self._events.append(operation)

    def assert_no_lost_writes(
        self, stored: Collection[Any], *, before: Operation | None = None
    ) -> None:
        """Raise ``AssertionError`` unless the value of each acknowledged write is in ``stored``.

        With ``before``, only the writes count that were acknowledged before that operation began.
        A history without any acknowledged write fails too.
        """
        __tracebackhide__ = True
        if isinstance(stored, str | bytes) or not hasattr(stored, "__contains__"):
            raise UsageError(f"history: stored must be a set or a list of values, got {stored!r}")
        events = [*self._events]
        if before is not None and before not in events:
            raise UsageError(
                "history: before must be an operation of this history, as in "
                f"'with history.read() as read', got {reprlib.repr(before)}"
            )
        if not (writes := acknowledged_writes(events)):
            errors = [operation.error for operation in events if operation.error]
            raise AssertionError(
                f"no write was acknowledged, so nothing was tested ({self}); write once before the "
                "faults begin" + (f". The last error was {errors[-1]}" if errors else "")
            )
        if any(write.key is not None for write in writes):
            check_unique(writes)
        if before is not None:
            writes = acknowledged_writes(events[: events.index(before)])
        lost = [write for write in writes if not is_stored(write, stored)]
        if not lost:
            return
        journal = self._journal
        format_time = journal.timescale(journal.started_at or self._created_at).format
        faults = [FaultSpan(text, *span) for text, span in journal.described_spans]
        problem = "are lost"
        if before is not None:
            problem = f"are missing from the {before.function} at {format_time(before.began_at)}"
        heading = f"{len(lost)} of {len(writes)} acknowledged writes {problem} ({self})"
        lines = [heading, *describe_losses(lost, faults, format_time)]
        if len(lost) == len(writes):  # often a difference in type, such as b"1" and 1
            lines.append(f"none of them equals a stored value: {reprlib.repr(stored)}")
        raise AssertionError("\n".join(lines))

    def export(self, path: str | os.PathLike[str]) -> None:
        """Write the history to a file in Jepsen's EDN format, for a linearizability checker."""
        Path(path).write_text("".join(format_history([*self._events])), encoding="ascii")

    def __str__(self) -> str:
        counts = Counter(operation.outcome for operation in self.operations)
        return (
            f"operations: {counts['ok']} ok, {counts['failed']} failed, {counts['unknown']} unknown"
        )


class _Block:
    """The context manager of an operation, with a clear error for ``async with``."""

    def __init__(self, recording: AbstractContextManager[Operation]) -> None:
        self._recording = recording

    def __enter__(self) -> Operation:
        mark_used(self)
        return self._recording.__enter__()

    def __exit__(self, *exception: Any) -> bool | None:
        return self._recording.__exit__(*exception)

    async def __aenter__(self) -> None:
        mark_used(self)
        raise UsageError("history: use 'with' instead of 'async with'; the block can still await")

    async def __aexit__(self, *exception: object) -> None:
        """Never runs, but Python looks it up before it calls ``__aenter__``."""
