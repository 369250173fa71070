"""The marker's ``explore`` and ``replay`` in real time.

Each run is a fork with its own cluster; see ``real_run``.  A failure may not recur, so it is not
repeated here: the report of a failed fork replaces that of the pytest process.
"""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any, Final, NoReturn

import pytest

from podwire import features
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.base.version import VERSION
from podwire.testing.backends.leftovers import remove_leftovers
from podwire.testing.patches.installer import assign
from podwire.testing.plugin.fault_search import search
from podwire.testing.plugin.fixture_scopes import take_over
from podwire.testing.plugin.fixtures import check_scopes
from podwire.testing.plugin.forked_run import end_like, learn_from
from podwire.testing.plugin.forks import workers_on_host
from podwire.testing.plugin.found_failure import FoundFailure
from podwire.testing.plugin.marker import WHERE
from podwire.testing.plugin.real_run import RealRun
from podwire.testing.plugin.replay import (
    check_blocks,
    files_of_marker,
    plan_after,
    replay_of,
    report_pass,
    report_scheduled,
)
from podwire.testing.plugin.spreading import part_of
from podwire.testing.plugin.state import requests_fixture, run_state
from podwire.testing.search import verdicts
from podwire.testing.search.mode import Mode
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.realtime.conclusion import (
    FIRST_LIMIT_S,
    Conclusion,
    later_limit_s,
)
from podwire.testing.search.realtime.host_load import find_resources
from podwire.testing.search.realtime.pool import RealPool
from podwire.testing.search.realtime.rates import measure_rare
from podwire.testing.search.reproduction import run_of
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from podwire.testing.plugin.marker import Settings
    from podwire.testing.plugin.replay import ReplayFile
    from podwire.testing.search.failure import Failure
    from podwire.testing.search.mode import Pool, Save
    from podwire.testing.search.realtime.reaper import Sandbox
    from podwire.testing.search.result import Result
    from podwire.testing.search.runs import Outcome, Run

# These options need a run in the pytest process.  With one of them, a replay runs once.
REPLAY_ONLY_OPTIONS: Final = ("--podwire-keep", "--podwire-capture", "--pdb", "--trace")
REPLAY_ONLY: Final = (
    "Each run was a separate process, and has been removed. Add the option to the replay command, "
    "which then runs the test once, in the pytest process."
)


class RealTest:
    """A test in real time that runs many times."""

    def __init__(self, item: pytest.Function, settings: Settings) -> None:
        features.load("diagnosis", "reports", "yaml")  # for all forks
        self._item, self._settings = item, settings
        # What ``replay.add_section`` reports about a failure.
        self.summary = ""
        self.plan = ChaosPlan()
        self.failure: Failure | None = None
        self.replayed: ReplayFile | None = None
        self.start_date: str | None = None
        self.cluster_seed = settings.seed
        self.limit_s: int | None = None
        # pytest's serialized report of the run that failed.
        self._report: dict[str, Any] | None = None

    def take_over(self) -> None:
        """Replace the setup and the call of the test; raise pytest.UsageError."""
        _check(self._item)
        take_over(self._item, self._call)

    def _execute(self, run: Run, sandbox: Sandbox) -> None:
        """Execute a run in a fork."""
        RealRun(self._item, run, sandbox).execute()
        run_state(self._item.config).close()

    def _call(self) -> None:
        """Replay the file of the command line, or else the marker's files and then search."""
        __tracebackhide__ = True
        item, options = self._item, self._settings.options
        given = replay_of(item.config)
        files = files_of_marker(item, self._settings) if given is None else [given]
        if part_of(item).remainder:
            files = []  # one worker of a search is enough for these
        remove_leftovers()
        concurrency = item.config.getoption("--podwire-concurrency") or options.get("concurrency")
        if "name" in self._settings.cluster:
            concurrency = 1  # two clusters cannot have the same name
        pool = RealPool(self._execute, find_resources(workers_on_host(item.config)), concurrency)
        pool.on_result = functools.partial(learn_from, item)
        with contextlib.closing(pool):
            for file in files:
                self._replay(pool, file)
            if given is None and "explore" in options:
                self._search(pool)

    def _search(self, pool: RealPool) -> None:
        def conclude(_pool: Pool, _calm: Run, found: Result, save: Save) -> Result:
            pool.on_waiting_failure = None  # from now on, only a simpler failure replaces the file
            return Conclusion(pool, found, save).of_later_run()

        file = FoundFailure(self._item, self, is_virtual=False)
        pool.on_waiting_failure = file.save_unconfirmed
        pool.clear_summary()
        mode = Mode(
            FIRST_LIMIT_S,
            later_limit_s,
            conclude=conclude,
            conclude_first=lambda found: Conclusion(pool, found).of_first_run(),
            is_guided=False,
            remark=lambda: verdicts.concurrency(pool.peak, pool.discarded),
        )
        result = search(self._item, file, self._settings, pool, mode)
        if result.run is None or result.outcome is None:
            return
        if isinstance(result.outcome, Died):
            pytest.fail(f"{result.summary[:-1]}: {result.outcome.reason}", pytrace=False)
        self._fail(result.summary, result.run, result.outcome)

    def _replay(self, pool: RealPool, file: ReplayFile) -> None:
        """Repeat the run of a file, and raise its failure if it has one."""
        recorded = file.replay.failure

        def is_recorded(outcome: Outcome) -> bool:
            return recorded is None or (
                outcome.error is not None and recorded.matches(outcome.error)
            )

        limit_s = self._settings.options.get("time_limit") or file.replay.time_limit
        run = run_of(file.replay, limit_s or FIRST_LIMIT_S)
        rate = measure_rare(pool, run, is_recorded)
        shown = next(iter((*rate.same, *rate.other)), None)
        if isinstance(shown, Died):
            pytest.fail(f"{file.name}: a replay ended abnormally: {shown.reason}", pytrace=False)
        if shown is not None:
            assert shown.error is not None
            self.replayed = file
            verdict = verdicts.failed(file.name, file.replay, shown.error, (), VERSION)
            self._fail(f"{verdict}\n{verdicts.frequency(rate)}", run, shown)
        if rate.passed and all(outcome.is_skipped for outcome in rate.passed):
            pytest.skip(rate.passed[0].traceback)
        if rate.passed:
            check_blocks(file, max(len(outcome.scopes) for outcome in rate.passed))
        report_pass(self._item, file, rate.total, [*rate.remarks(), verdicts.BY_CHANCE])
        if rate.passed:
            report_scheduled(self._item, rate.passed[0].scheduled, len(rate.passed))
        for text in dict.fromkeys(text for each in rate.passed for text in each.warnings):
            issue_warning(text)

    def _fail(self, summary: str, run: Run, outcome: Outcome) -> NoReturn:
        """End the test as a fork has ended."""
        self.summary, self.failure, self._report = summary, outcome.error, outcome.report
        self.cluster_seed, self.limit_s = run.choice.seed, run.limit_s
        self.plan = plan_after(run, outcome, is_virtual=False)
        end_like(outcome)

    def show_failed_run(self, report: Any) -> None:
        """Give the report of the search the traceback, output and sections of the failed run."""
        if self._report is None:
            return
        config = self._item.config
        failed = config.hook.pytest_report_from_serializable(config=config, data=self._report)
        assign("pytest.TestReport: longrepr", report, failed.longrepr)
        known = {*report.sections}
        report.sections += [each for each in map(tuple, failed.sections) if each not in known]
        for option in _replay_only_options(config):
            report.sections.append((f"podwire: {option} has no effect", REPLAY_ONLY))


def runs_once(config: pytest.Config) -> bool:
    """Return whether the command line asks for one replay in the pytest process."""
    file = replay_of(config)
    return file is not None and (file.replay.seed is None or bool(_replay_only_options(config)))


def _replay_only_options(config: pytest.Config) -> list[str]:
    return [name for name in REPLAY_ONLY_OPTIONS if config.getoption(name, None)]


def _check(item: pytest.Function) -> None:
    """Raise pytest.UsageError if the runs of a test cannot be separate forks."""
    if hasattr(item.obj, "hypothesis"):
        raise pytest.UsageError(f"{WHERE}: explore and replay cannot be combined with @given")
    if hasattr(item.cls, "defaultTestResult"):
        raise pytest.UsageError(f"{WHERE}: explore and replay do not support unittest.TestCase")
    for name in ("podwire_shared", "podwire_session"):
        if requests_fixture(item, name):
            raise pytest.UsageError(
                f"{WHERE}: explore and replay cannot be combined with the fixture {name}"
            )
    check_scopes(item, "each run of explore and replay")
