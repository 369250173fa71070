"""The marker's ``explore``: runs a virtual-time test in forks, and its simplest failure here."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

import pytest

from podwire.emulator.base.clock import unfrozen_s
from podwire.emulator.base.user_warnings import issue_warning
from podwire.testing.instances.errors import failure_of
from podwire.testing.plugin import long_searches
from podwire.testing.plugin.fixture_labels import labels_of
from podwire.testing.plugin.forks import NO_REPLAY, forks_of, prepare, repeat_here
from podwire.testing.plugin.found_failure import FoundFailure, show_now
from podwire.testing.plugin.regression import replay_files
from podwire.testing.plugin.replay import files_of_marker, replay_of, report_scheduled
from podwire.testing.plugin.search_options import (
    from_controller,
    guiding_paths,
    options_of,
)
from podwire.testing.plugin.spreading import id_of_test, part_of
from podwire.testing.plugin.terminal_summary import SEARCH_PROPERTY
from podwire.testing.search.core import coverage
from podwire.testing.search.core.label_calls import SearchedTest
from podwire.testing.search.core.shards import Shard
from podwire.testing.search.explorer import VIRTUAL_TIME, explore
from podwire.testing.search.extent import Extent
from podwire.testing.search.reproduction import with_anchors
from podwire.testing.search.result import unconfirmed
from podwire.testing.search.summary import Entry
from podwire.testing.search.tally import Tally
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.testing.plugin.marker import Settings
    from podwire.testing.plugin.virtual import VirtualTest
    from podwire.testing.search.mode import Mode, Pool
    from podwire.testing.search.result import Result

# The guide lets so many runs begin as soon as the run without faults has ended.
FIRST_PARALLEL_RUNS: Final = 2
PUBLISH_EVERY_S: Final = 1


def replay_or_search(test: VirtualTest) -> None:
    """Replay the file of the command line, or else the marker's files and search."""
    __tracebackhide__ = True
    config, options = test.item.config, test.settings.options
    file = replay_of(config)
    if file is not None:
        replay_files(test, [file], is_last_step=True)
    elif "explore" in options:
        if part_of(test.item).remainder == 0:  # one worker is enough for these
            replay_files(test, files_of_marker(test.item, test.settings), is_last_step=False)
        _search(test)
    else:
        replay_files(test, files_of_marker(test.item, test.settings), is_last_step=True)


def _search(test: VirtualTest) -> None:
    """Search in virtual time; raises the simplest failure."""
    __tracebackhide__ = True
    if test.item.config.getoption("trace", False):
        message = "--trace stops only in a search's failed run; remove explore to trace another"
        issue_warning(message)
    result = _explore(test)
    test.summary, run, outcome = result.summary, result.run, result.outcome
    if run is None or outcome is None:
        return
    if isinstance(outcome, Died):
        test.summary = ""
        pytest.fail(f"{result.summary[:-1]}: {outcome.reason}", pytrace=False)
    if not result.replays:
        prepare(test, run)
        test.plan.injected += run.choice.steps or ()
    else:
        try:
            repeat_here(test, run, outcome)
        except BaseException as error:
            is_raised = outcome.failure and not outcome.is_only_reported
            if is_raised and failure_of(error) != outcome.failure:
                test.summary = unconfirmed(test.summary)
                test.summary += f"\n{NO_REPLAY} The search saw:\n{outcome.traceback}"
            raise
    test.summary = unconfirmed(test.summary)
    test.failure = outcome.error
    pytest.fail(f"{NO_REPLAY}\n\n{outcome.traceback}", pytrace=False)


def _explore(test: VirtualTest) -> Result:
    packages = guiding_paths(test.item.config)
    with forks_of(test, may_share_setup=True, packages=packages) as workers:
        workers.on_state = functools.partial(_check_own_files, test.item)
        workers.prepare(FIRST_PARALLEL_RUNS)
        found = FoundFailure(test.item, test, is_virtual=True)
        result = search(test.item, found, test.settings, workers, VIRTUAL_TIME)
        if result.run is None or not result.replays or isinstance(result.outcome, Died):
            return result
        return result._replace(run=with_anchors(workers, result.run))


def _check_own_files(item: pytest.Item, paths: Sequence[str]) -> None:
    """Reject files with state if other workers run the same test in the same directory."""
    is_spread = part_of(item).total > 1
    if paths and is_spread and from_controller(item.config)["workers_in_directory"] > 1:
        raise pytest.UsageError(
            f"--podwire-spread: the test keeps state in {paths[0]}, which the workers would share; "
            "use tmp_path, or keep the test on one worker with @pytest.mark.xdist_group"
        )


def search(
    item: pytest.Function, found: FoundFailure, settings: Settings, pool: Pool, mode: Mode
) -> Result:
    """Search in either kind of time, as the marker and the options say, and record the summary."""
    tally = Tally(item.module.__file__, _searched_test(item), labels_of(item))
    recorder = _Recorder(item, settings, tally, found)
    progress = functools.partial(_show_progress, item.config)
    limit_s = settings.options.get("time_limit")
    try:
        result = explore(
            pool, _extent_of(item, settings), limit_s, tally, progress, mode, found.save
        )
    except BaseException as error:
        recorder.publish(
            "interrupted" if isinstance(error, KeyboardInterrupt) else "error", tally.failure
        )
        raise
    if result.run is None or isinstance(result.outcome, Died):
        found.withdraw()
    if getattr(result.outcome, "is_skipped", False):
        recorder.publish("skipped")
        return result
    runs = tally.runs()
    if result.run is None and runs["skipped"] and not runs["passed"]:
        recorder.publish("skipped")
        pytest.skip(f"every run with faults was skipped: {result.summary}")
    if result.run is None:
        report_scheduled(item, tally.scheduled.items(), 1 + runs["passed"])
    lines = [result.summary]
    # The summary of a long search has the coverage of all its workers together.
    if result.run is None and not long_searches.is_summarized(item.config):
        lines += coverage.lines_of(tally.coverage, tally.traffic)
    item.user_properties.append((SEARCH_PROPERTY, "\n  ".join(lines)))
    recorder.publish("passed", failure="" if result.run is None else result.summary)
    for text in tally.warnings if result.run is None else ():
        issue_warning(text)
    return result


def _searched_test(item: pytest.Function) -> SearchedTest:
    classes = [each.obj for each in item.listchain() if isinstance(each, pytest.Class)]
    names = frozenset(base.__name__ for each in classes for base in each.__mro__)
    return SearchedTest(item.originalname, names)


def _extent_of(item: pytest.Item, settings: Settings) -> Extent:
    options = options_of(item.config)
    runs = item.config.getoption("--podwire-explore")
    if runs is None and options.budget_s is None:
        runs = settings.options["explore"]
    shard = (options.shard or Shard()).divided(part_of(item))
    return Extent(settings.seed, runs, options.budget_s, shard)


class _Recorder:
    """Keeps the summary's entry of a search current, in case its process is interrupted."""

    def __init__(
        self, item: pytest.Item, settings: Settings, tally: Tally, found: FoundFailure
    ) -> None:
        self._item, self._settings, self._tally = item, settings, tally
        self._found = found
        self._began_at = self._published_at = unfrozen_s()
        tally.on_change = self._on_run
        self.publish("interrupted")

    def _on_run(self) -> None:
        if self._tally.failure or unfrozen_s() >= self._published_at + PUBLISH_EVERY_S:
            self.publish("interrupted", self._tally.failure)

    def publish(self, result: str, failure: str = "") -> None:
        """Publish the runs so far; a ``failure`` overrides the ``result``."""
        if not long_searches.is_summarized(self._item.config):
            return
        self._published_at = unfrozen_s()
        entry = Entry(
            test=id_of_test(self._item),
            result="failed" if failure else result,
            time="virtual" if self._settings.is_virtual else "real",
            seed=self._settings.seed,
            workers=1,
            seconds=round(self._published_at - self._began_at, 3),
            runs=self._tally.runs(),
            faults=dict(self._tally.faults),
            labels=self._tally.labels(),
            coverage=self._tally.coverage,
            traffic=self._tally.traffic,
            failures=[failure] if failure else [],
            replay_files=[self._found.path] if self._found.path else [],
        )
        long_searches.publish(self._item, entry)


def _show_progress(config: pytest.Config, text: str) -> None:
    if config.getoption("verbose") > 0 and not hasattr(config, "workerinput"):
        show_now(config, text)
