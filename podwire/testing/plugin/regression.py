"""Checks in virtual time whether the failure of a replay file is still there.

A file comes from ``--podwire-replay``, from the marker's ``replay``, or from a call of
``schedule()``.  Its runs take place in forks, so that they cannot affect each other.  The pytest
process then repeats the run that failed, which gives pytest the traceback.

That a test passes a replay file to ``schedule()`` is known only once it has run in the pytest
process.  Its forks therefore inherit what that run has changed, such as global variables.  Before a
failure of theirs is reported, a control run shows that the test can pass a second time at all.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.emulator.base.version import VERSION
from podwire.testing.plugin.forks import NO_REPLAY, forks_of, repeat_here
from podwire.testing.plugin.replay import (
    ReplayFile,
    check_blocks,
    report_pass,
    report_scheduled,
)
from podwire.testing.plugin.state import state_of
from podwire.testing.search import verdicts
from podwire.testing.search.core.generator import DISRUPTIONS
from podwire.testing.search.core.guide import Choice
from podwire.testing.search.core.neighbors import forbidden
from podwire.testing.search.core.scope import Arguments
from podwire.testing.search.explorer import FIRST_LIMIT_S
from podwire.testing.search.failure import Failure
from podwire.testing.search.replay_file import read_if_replay
from podwire.testing.search.reproduction import reproduce, run_of, with_anchors
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.workers import Died
from podwire.testing.simulation.simulation import default_jitter_us

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.testing.plugin.virtual import VirtualTest
    from podwire.testing.search.replay_file import Replay
    from podwire.testing.search.reproduction import Reproduction

USE_THE_MARKER: Final = "keep chaos() and pass the file to the marker as replay="
LEFTOVERS: Final = (
    "its run passed at first, but fails when it is repeated, so nearby runs prove nothing. Reset "
    "the state that runs leave in servers and files at the start of the test."
)


def replay_files(test: VirtualTest, files: Sequence[ReplayFile], *, is_last_step: bool) -> None:
    """Raise the failure of the first file that still has one.

    If none has and no search follows, the pytest process executes the run of the last file, for
    the sake of the test's output, of debuggers and of coverage.
    """
    __tracebackhide__ = True
    for file in files:
        with _settings_of(test, file):
            _replay(test, file, runs_here=is_last_step and file is files[-1])


def _replay(test: VirtualTest, file: ReplayFile, *, runs_here: bool) -> None:
    """Check one file in forks; with ``runs_here``, also execute its run in the pytest process."""
    __tracebackhide__ = True
    found = _reproduce(test, file.replay, test.limit_s)
    if found.differences:
        _raise_failure(test, file, found)

    outcome = found.outcome
    if found.has_leftovers and isinstance(outcome, Outcome):
        pytest.fail(f"{file.name}: {LEFTOVERS}\n\n{outcome.traceback}", pytrace=False)
    remarks = verdicts.not_permitted(found.forbidden)
    if runs_here or not found.passed:
        with _reporting(test, file, differences=()):
            repeat_here(test, run_of(file.replay, test.limit_s), outcome)
        check_blocks(file, len(test.plan.measured_s))
    elif isinstance(outcome, Outcome):
        check_blocks(file, len(outcome.scopes))
    if not found.passed:
        # Only the fork has failed.  It lacks the terminal, and the threads of fixtures.
        if isinstance(outcome, Outcome) and _is_recorded(outcome.error, file.replay):
            pytest.fail(f"{NO_REPLAY}\n\n{outcome.traceback}", pytrace=False)
        remarks.append(f"nearby runs need forks, where the test {_describe(outcome)}")
        if not runs_here:
            # What this run has changed would affect the runs that follow.
            pytest.fail(f"{file.name}: {remarks[-1]}, although it passes here", pytrace=False)
    report_pass(test.item, file, found.passed or 1, remarks)


def _reproduce(
    test: VirtualTest, replay: Replay, limit_s: int | None, *, is_guessed: bool = False
) -> Reproduction:
    """Try the runs of a file in forks.  A nearby run that fails gets anchors, as it is saved."""
    with forks_of(test, may_share_setup=False) as workers:
        found = reproduce(workers, replay, limit_s, is_guessed=is_guessed)
        if found.differences and isinstance(found.outcome, Outcome):
            return found._replace(run=with_anchors(workers, found.run))
        return found


def scheduled_file(path: str, replay: Replay) -> ReplayFile:
    """Return a file that the test has passed to ``schedule()``."""
    return ReplayFile(path, replay, is_scheduled=True)


def record_scheduled_failure(test: VirtualTest, file: ReplayFile, error: BaseException) -> None:
    """Compare the failure of a test with that of the file which it has scheduled."""
    _record_failure(test, file, Failure.of(error), differences=())


def check_scheduled(test: VirtualTest, files: Sequence[ReplayFile]) -> None:
    """Try the runs of a passed test's file."""
    __tracebackhide__ = True
    if len(files) > 1 or test.plan.measured_s:
        remark = f"the test has other blocks of faults; for nearby runs, {USE_THE_MARKER}"
        report_scheduled(test.item, state_of(test.item).scheduled.items(), 1, remark)
        return
    _replay_scheduled(test, files[0])


def _replay_scheduled(test: VirtualTest, file: ReplayFile) -> None:
    """Try the runs of a file that a test has passed to ``schedule()``."""
    __tracebackhide__ = True
    replay = file.replay._replace(steps=tuple(s._replace(block=0) for s in file.replay.steps))
    with _as_chaos(test, file):
        limit_s = test.limit_s or FIRST_LIMIT_S
        found = _reproduce(test, replay, limit_s, is_guessed=replay.chaos is None)
    outcome = found.outcome
    if found.forbidden or found.passed:
        # A failure does not count if, for example, the file now stops the node of a client.
        report_pass(test.item, file, 1 + found.passed, verdicts.not_permitted(found.forbidden))
        return

    is_comparable = isinstance(outcome, Outcome) and outcome.scopes and not outcome.is_skipped
    if (found.differences or is_comparable) and not found.has_leftovers and _passes_again(test):
        with _as_chaos(test, file):
            _raise_failure(test, file, found)
    remark = f"a second run in one process {_describe(outcome)}; for nearby runs, {USE_THE_MARKER}"
    report_pass(test.item, file, 1, [remark])


def _passes_again(test: VirtualTest) -> bool:
    """Return whether the run that the pytest process has executed also passes in a fork."""
    seed = test.settings.seed
    run = Run(Choice(seed, default_jitter_us(seed)), test.limit_s or FIRST_LIMIT_S, lengths_s=None)
    with forks_of(test, may_share_setup=False) as workers:
        ((_, outcome),) = workers.results([run])
    return isinstance(outcome, Outcome) and not outcome.failure


@contextlib.contextmanager
def _as_chaos(test: VirtualTest, file: ReplayFile) -> Generator[None]:
    """Let the test's ``schedule(FILE)`` act as the ``chaos()`` block that it has replaced."""
    arguments = file.replay.chaos or _guessed_arguments(file.replay)

    def replace(source: str) -> AbstractAsyncContextManager[Any] | None:
        if test.cluster is None or read_if_replay(source) is None:
            return None
        return test.cluster.chaos(**arguments._asdict())

    saved = test.on_schedule, test.is_searched
    test.on_schedule, test.is_searched = replace, True
    try:
        with _settings_of(test, file):
            yield
    finally:
        test.on_schedule, test.is_searched = saved


def _guessed_arguments(replay: Replay) -> Arguments:
    """Return arguments of ``chaos()`` for a file that has recorded none."""
    disruptions = sorted({step.fault for step in replay.steps}.intersection(DISRUPTIONS))
    return Arguments(faults=tuple(disruptions) or None)


@contextlib.contextmanager
def _settings_of(test: VirtualTest, file: ReplayFile) -> Generator[None]:
    """Use the file's settings of the simulation, and its time limit unless the marker has one."""
    replay = file.replay
    saved = test.cluster_seed, test.start_date, test.limit_s
    assert replay.seed is not None
    test.cluster_seed = replay.seed if replay.cluster_seed is None else replay.cluster_seed
    test.start_date = replay.start_date or test.start_date
    test.limit_s = test.settings.options.get("time_limit", replay.time_limit)
    yield
    # After a failure, the report needs the values of the failed run.
    test.cluster_seed, test.start_date, test.limit_s = saved


def _raise_failure(test: VirtualTest, file: ReplayFile, found: Reproduction) -> None:
    """Repeat a run that has failed in a fork."""
    __tracebackhide__ = True
    outcome = found.outcome
    run_name = f"The exact run of {file.name}"
    if found.differences:
        run_name = f"A nearby run of {file.name} ({'; '.join(found.differences)})"
    if isinstance(outcome, Died):
        pytest.fail(f"{run_name} ended abnormally: {outcome.reason}", pytrace=False)
    with _reporting(test, file, found.differences):
        repeat_here(test, found.run._replace(skips_teardown=False), outcome)
    test.replayed, test.failure = file._replace(is_exact=not found.differences), outcome.error
    pytest.fail(f"{run_name} failed. {NO_REPLAY}\n\n{outcome.traceback}", pytrace=False)


@contextlib.contextmanager
def _reporting(test: VirtualTest, file: ReplayFile, differences: Sequence[str]) -> Generator[None]:
    """Compare a failure of the block with the file's, for the test's report."""
    __tracebackhide__ = True
    try:
        yield
    except (Exception, pytest.fail.Exception) as error:
        _record_failure(test, file, test.failure or Failure.of(error), differences)
        raise


def _record_failure(
    test: VirtualTest, file: ReplayFile, failure: Failure, differences: Sequence[str]
) -> None:
    test.replayed = file._replace(is_exact=not differences)
    test.summary = verdicts.failed(file.name, file.replay, failure, differences, VERSION)
    if not file.is_scheduled:
        for remark in verdicts.not_permitted(forbidden(test.plan.injected, test.plan.scopes)):
            test.summary += f"\nThis may be a false alarm: {remark}."


def _is_recorded(failure: Failure | None, replay: Replay) -> bool:
    return failure is not None and replay.failure is not None and replay.failure.matches(failure)


def _describe(outcome: Outcome | Died) -> str:
    """Return the predicate of a sentence on a run that did not pass."""
    if isinstance(outcome, Died):
        return "ends abnormally"
    return "is skipped" if outcome.is_skipped else f"raises {outcome.error}"
