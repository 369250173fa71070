"""Follows the programs of ``serve``, ``call`` and ``run``, and raises their failures.

``instances/verdict.py`` has the rules.  Nothing here contacts the cluster unless a program has
failed, because in virtual time a request changes the timing of a replay.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
import traceback
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.user_warnings import issue_warning
from podwire.testing.instances.errors import (
    MAX_FRAMES,
    ErrorLog,
    causes_of,
    failure_of,
    is_assertion_type,
    skip_to_users_code,
)
from podwire.testing.instances.verdict import Exits, count_failed_since, judge_exits
from podwire.testing.known_exits import KnownExits

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator, Sequence

    from podwire.testing.instances.verdict import Expected, Period, Run

# Older ones are forgotten: the faults of a cluster, and the runs of a pod.
MAX_PERIODS: Final = 100_000
MAX_RUNS: Final = 10_000
# The deleted pods that are remembered: those of one block that had errors, and those for a report.
MAX_REMOVED: Final = 1000
# The failures that one error shows, and the exceptions that a report shows.
MAX_SHOWN: Final = 10
# The wait for a recovery outlasts the kubelet's longest back-off.  It ends earlier if the program
# has had both this time and this number of further restarts.
RECOVERY_S: Final = 365.0
MIN_RECOVERY_S: Final = 20.0
MIN_RESTARTS: Final = 2
POLL_S: Final = 0.25
# Blocks that exit within this time of each other form one teardown.
TEARDOWN_GAP_S: Final = 1.0


class ProgramRecord:
    """What has happened to the program of one pod."""

    def __init__(self, namespace: str, pod: str, uid: str) -> None:
        self.namespace, self.pod, self.uid = namespace, pod, uid
        self.errors = ErrorLog(f"{namespace}/{pod}")
        self.runs: deque[Run] = deque(maxlen=MAX_RUNS)
        # Whether its pod was deleted or the test has stopped it, so that it need not recover.
        self.is_removed = False
        self.will_restart = True
        # When a wait for its recovery last found no exit to recover from.
        self.seen_healthy_at = -math.inf
        self.output = ""

    def refresh(self, *, is_in_block: bool) -> None:
        """Update the record, unless the program does that itself."""

    async def confirm_recovery(self, expected: Expected) -> None:
        """Wait until a restarted program serves, unless its runs already show that."""


class Teardown(NamedTuple):
    """When the teardown of a pod began, and how many starts and ends of its program preceded it."""

    at: float
    earlier_events: int


class _Failure(NamedTuple):
    """The error that a block raises, the program's own, and the notes for the former."""

    error: BaseException
    original: BaseException | None
    notes: tuple[str, ...]


class Watch:
    """The programs of one block."""

    def __init__(self, supervision: Supervision, method: str, expected: Expected) -> None:
        self._supervision, self._method, self._expected = supervision, method, expected
        self.loop = asyncio.get_running_loop()
        self._began_at = self.loop.time()
        self.records: list[ProgramRecord] = []
        # The failures of the block as a whole, which ``may_fail`` cannot permit.
        self.errors: list[Exception] = []
        # Later exits are effects of the teardown.
        self.ended_at = math.inf

    def add(self, record: ProgramRecord) -> None:
        """Follow the program of a new pod."""
        pod = f"{record.namespace}/{record.pod}"
        record.errors.listeners.append(functools.partial(self._supervision.note_exception, pod))
        self.records.append(record)

    def remove(self, record: ProgramRecord) -> None:
        """Note that a pod was deleted during the block."""
        record.is_removed = True
        has_errors = record.errors.failures or record.errors.warnings
        is_relevant = has_errors or any(run.has_failed for run in record.runs)
        if not is_relevant or sum(each.is_removed for each in self.records) > MAX_REMOVED:
            self.records.remove(record)

    def exits(self, record: ProgramRecord) -> Exits:
        """Return the exits of a program that would fail the test now."""
        record.refresh(is_in_block=self.ended_at == math.inf)
        exits = judge_exits(
            [*record.runs],
            min(self.ended_at, self.loop.time()),
            faults=[each for each in [*self._supervision.faults] if each.ended_at > self._began_at],
            expected=self._expected,
            awaited_at=self._supervision.known_exits.awaited_at(record.uid),
        )
        # A host program can exit between that wait and the block's end, too late to restart.
        is_too_late = self.ended_at - record.seen_healthy_at <= TEARDOWN_GAP_S
        is_excused = record.is_removed or (is_too_late and record.will_restart)
        return exits._replace(unrecovered=[]) if is_excused else exits

    def end(self, at: float) -> None:
        """Ignore the exits after a time, because a teardown has begun."""
        if self.ended_at == math.inf:
            for record in [*self.records]:
                record.refresh(is_in_block=True)
            self.ended_at = at

    def failures(self) -> Iterator[_Failure]:
        """Yield the failed assertions and rejected calls, the exits, and the block's errors."""
        for record in self.records:
            for error, context in [*record.errors.failures.values()]:
                if not self._expected.names(error):
                    yield self._error_failure(record, error, context)
        for record in self.records:
            # An assertion or a rejection that has ended the program is one failure.
            unexcused, unrecovered = (
                [run for run in runs if not self._is_caused_by_failure(record, run)]
                for runs in self.exits(record)
            )
            if unexcused:
                yield self._exit_failure(record, unexcused[0], "")
            elif unrecovered:
                when = " during a fault or its start, and did not recover"
                yield self._exit_failure(
                    record, unrecovered[0], when if record.will_restart else ""
                )
        for each in self.errors:
            yield _Failure(each, each, ())

    def _is_caused_by_failure(self, record: ProgramRecord, run: Run) -> bool:
        causes = [] if run.error is None else causes_of(run.error)
        return any(error in causes for error, _ in [*record.errors.failures.values()])

    def _error_failure(self, record: ProgramRecord, error: BaseException, context: str) -> _Failure:
        shown, name = error, f"podwire.{type(error).__name__}"
        if is_assertion_type(type(error)):
            text = f"an assertion failed in pod {record.namespace}/{record.pod}"
            shown = _in_place_of(error, f"{text}: {error}" if str(error) else text)
            name = (
                "AssertionError" if isinstance(error, AssertionError) else "pytest.fail.Exception"
            )
        elif not isinstance(error, UsageError):
            name = "podwire.PodwireError"
        advice = f"If that is intended, pass may_fail={name} to {self._method}()."
        return _Failure(shown, error, (context, advice))

    def _exit_failure(self, record: ProgramRecord, run: Run, circumstances: str) -> _Failure:
        text = f"the program of pod {record.namespace}/{record.pod} exited with code {run.code}"
        text += circumstances
        permitted: object = run.code
        if run.error is not None and not isinstance(run.error, SystemExit):
            permitted = type(run.error).__name__  # the code 1 would permit every exception
            text += f": {permitted}: {run.error}"
        advice = f"await the exit, or pass may_fail={permitted} to {self._method}()"
        notes = record.output, f"If that is intended, {advice}."
        return _Failure(_in_place_of(run.error, text), run.error, notes)

    async def until_recovered(self) -> None:
        """Wait until the programs have recovered from their excusable exits, or clearly cannot."""
        began_at = self.loop.time()

        def may_recover(record: ProgramRecord) -> bool:
            unexcused, unrecovered = self.exits(record)
            record.seen_healthy_at = -math.inf if unrecovered else self.loop.time()
            if unrecovered and self._is_caused_by_failure(record, unrecovered[0]):
                return False
            waited_s = self.loop.time() - began_at
            has_looped = count_failed_since([*record.runs], began_at) >= MIN_RESTARTS
            if waited_s >= (MIN_RECOVERY_S if has_looped else RECOVERY_S):
                return False
            return bool(unrecovered) and not unexcused and record.will_restart

        while self.ended_at == math.inf and any(map(may_recover, [*self.records])):  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
        for record in [*self.records]:
            if self.ended_at == math.inf and not any(self.exits(record)):
                await record.confirm_recovery(self._expected)


class Supervision:
    """The open blocks of one cluster, and what can excuse the exits of their programs."""

    def __init__(self) -> None:
        self.faults: deque[Period] = deque(maxlen=MAX_PERIODS)
        self.known_exits = KnownExits()
        # For the report: the text of each exception of served code, by its place.
        self.exceptions: dict[str, str] = {}
        # For the report: the teardown of each pod, by its UID.
        self.teardowns: deque[tuple[str, Teardown]] = deque(maxlen=MAX_REMOVED)
        # The number of ``serve`` and ``run`` blocks whose bodies are running.
        self.running_blocks = 0
        self._watches: list[Watch] = []
        # The failures of cancelled blocks, whose CancelledError may never reach the test.
        self._unraised: list[_Failure] = []
        # When the latest teardown began, and when its last block had exited.
        self._teardown = -math.inf, -math.inf

    def share(self, other: Supervision) -> None:
        """Use the faults and records of another object that is attached to the same cluster."""
        self.faults, self.known_exits = other.faults, other.known_exits
        self.exceptions, self.teardowns = other.exceptions, other.teardowns

    def note_exception(self, pod: str, error: BaseException) -> None:
        """Keep an exception for the report; any thread may call this."""
        if len(self.exceptions) < MAX_SHOWN and (place := failure_of(error)) not in self.exceptions:
            text = "".join(traceback.format_exception(error, limit=-MAX_FRAMES))
            self.exceptions[place] = f"Exception in pod {pod}:\n{text}"

    @contextlib.contextmanager
    def watching(self, method: str, expected: Expected) -> Generator[Watch]:
        """Raise the failures of a block's programs, after the block has cleaned up."""
        __tracebackhide__ = True
        watch = Watch(self, method, expected)
        self._watches.append(watch)
        try:
            yield watch
        except BaseException as error:
            failures = self._conclude(watch)
            _add_notes(error, failures)
            for text in _warnings(watch):
                error.add_note(text)
            if isinstance(error, asyncio.CancelledError):
                self._unraised = [*self._unraised, *failures][:MAX_SHOWN]
            raise
        if failures := self._conclude(watch):
            raise _combined(failures, _warnings(watch))
        for text in _warnings(watch):
            issue_warning(text)

    def _conclude(self, watch: Watch) -> list[_Failure]:
        if watch not in self._watches:  # the cluster's end has raised them
            return []
        self._watches.remove(watch)
        failures = [*watch.failures()]
        if watch.ended_at < math.inf:
            self._teardown = self._teardown[0], watch.loop.time()
            for record in watch.records:
                times = (at for run in record.runs for at in (run.began_at, run.ended_at))
                count = sum(at <= watch.ended_at for at in times)
                self.teardowns.append((record.uid, Teardown(watch.ended_at, count)))
        return failures

    @contextlib.asynccontextmanager
    async def running(
        self, watch: Watch, read_output: Callable[[str, str], Awaitable[str]]
    ) -> AsyncGenerator[None]:
        """Enclose the body of a ``serve`` or ``run`` block, while its programs still run.

        Programs may exit when a teardown takes their peers away.  So the first block of a teardown
        waits for the recovery of all programs, and later exits do not count.
        """
        self._teardown = -math.inf, -math.inf
        self.running_blocks += 1
        try:
            yield
            await asyncio.sleep(0)  # a program may have woken the test as its last act
            if not self._is_in_teardown(watch):
                has_faults = any(each.ended_at == math.inf for each in [*self.faults])
                await (watch.until_recovered() if has_faults else self.until_recovered())
        finally:
            self.running_blocks -= 1
            is_running = watch.ended_at == math.inf
            began_at = self._start_of_teardown(watch)
            self._teardown = began_at, math.inf
            watch.end(began_at)
            for record in [*watch.records] if is_running else ():
                if any(watch.exits(record)):
                    record.output = await read_output(record.namespace, record.pod)

    def _is_in_teardown(self, watch: Watch) -> bool:
        return watch.loop.time() <= self._teardown[1] + TEARDOWN_GAP_S

    def _start_of_teardown(self, watch: Watch) -> float:
        if self._is_in_teardown(watch):
            return self._teardown[0]
        # In virtual time, exits before and after this moment can have the same time.
        now = watch.loop.time()
        just_before = math.nextafter(now, -math.inf)
        for record in self._records():
            if record.runs and record.runs[-1].ended_at == now:
                record.runs[-1].ended_at = just_before
        return just_before

    def _records(self) -> list[ProgramRecord]:
        return [record for watch in [*self._watches] for record in [*watch.records]]

    async def until_recovered(self) -> None:
        """Wait for the recovery of all programs on the running event loop."""
        for watch in [*self._watches]:
            if watch.loop is asyncio.get_running_loop():
                await watch.until_recovered()

    def pods_that_failed_since(self, at: float) -> set[tuple[str, str]]:
        """Return the namespace and name of each pod whose program has exited with an error."""
        return {
            (record.namespace, record.pod)
            for record in self._records()
            if any(run.has_failed and run.ended_at >= at for run in [*record.runs])
        }

    def stop(self) -> None:
        """Ignore the exits that the cluster's end is about to cause."""
        for watch in [*self._watches]:
            watch.end(self._start_of_teardown(watch))

    def raise_cancelled(self) -> None:
        """Raise the failures of the blocks that were cancelled."""
        __tracebackhide__ = True
        failures, self._unraised = self._unraised, []
        if failures:
            raise _combined(failures, ())

    def raise_remaining(self, error: BaseException | None) -> None:
        """At the cluster's end, raise the failures that no block has, or add them to ``error``."""
        __tracebackhide__ = True
        failures, self._unraised = self._unraised, []
        for watch in [*self._watches]:
            if found := [*watch.failures()]:
                failures += found
                self._watches.remove(watch)
        if error is not None:
            _add_notes(error, failures)
        elif failures:
            raise _combined(failures, ())


def _warnings(watch: Watch) -> list[str]:
    return [text for record in watch.records for text in record.errors.warnings]


def _in_place_of(original: BaseException | None, text: str) -> AssertionError:
    """Return an error with the original's traceback, by which a search tells failures apart."""
    error = AssertionError(text)
    if original is not None:
        context = None if original.__suppress_context__ else original.__context__
        error.__cause__ = original.__cause__ or context
        error.__traceback__ = skip_to_users_code(original.__traceback__) or original.__traceback__
    return error


def _combined(failures: Sequence[_Failure], warnings: Sequence[str]) -> BaseException:
    error, _, notes = failures[0]
    for text in filter(None, notes):
        error.add_note(text)
    _add_notes(error, failures[1:])
    for text in warnings:
        error.add_note(text)
    return error


def _add_notes(error: BaseException, failures: Sequence[_Failure]) -> None:
    causes = causes_of(error)
    others = [each for each in failures if each.original not in causes]
    for each in others[:MAX_SHOWN]:
        text = "".join(traceback.format_exception(each.error)).rstrip()
        error.add_note("\n".join(filter(None, ("A program has failed too:", text, *each.notes))))
    if len(others) > MAX_SHOWN:
        error.add_note(f"({len(others) - MAX_SHOWN} more failures of programs omitted)")
