"""The marker's ``explore``: runs a virtual-time test in forks, and its simplest failure here."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.testing.instances.errors import failure_of, warn
from podwire.emulator.testing.plugin.forks import NO_REPLAY, forks_of, prepare
from podwire.emulator.testing.plugin.regression import replay_files, run_with_schedules
from podwire.emulator.testing.plugin.replay import files_of_marker, plan_of, replay_of
from podwire.emulator.testing.search.explorer import explore
from podwire.emulator.testing.search.reproduction import with_anchors
from podwire.emulator.testing.search.result import unconfirmed
from podwire.emulator.testing.search.tally import Tally
from podwire.emulator.testing.search.workers import Died

if TYPE_CHECKING:
    from podwire.emulator.testing.plugin.virtual import VirtualTest
    from podwire.emulator.testing.search.result import Result


def run_or_search(test: VirtualTest) -> None:
    """Replay the file of the command line, or else the marker's files and search, or run once."""
    __tracebackhide__ = True
    config, options = test.item.config, test.settings.options
    file = replay_of(config)
    if file is not None and file.replay.seed is None:  # a plain schedule
        test.follow(plan_of(file.replay, test.settings))
        test.run_once()
    elif file is not None:
        replay_files(test, [file], is_last_step=True)
    elif "explore" in options:
        replay_files(test, files_of_marker(test.item, test.settings), is_last_step=False)
        _search(test, config.getoption("--podwire-explore") or options["explore"])
    elif options.get("replay"):
        replay_files(test, files_of_marker(test.item, test.settings), is_last_step=True)
    else:
        run_with_schedules(test)


def _search(test: VirtualTest, count: int) -> None:
    """Search in ``count`` runs; raises the simplest failure."""
    __tracebackhide__ = True
    result = _explore(test, count)
    test.summary, run, outcome = result.summary, result.run, result.outcome
    if not getattr(outcome, "is_skipped", False):
        test.item.user_properties.append(("podwire_explore", result.summary))
    if run is None or outcome is None:
        for text in result.served_errors:
            warn(text)
        return
    if isinstance(outcome, Died):
        test.summary = ""
        pytest.fail(f"{result.summary[:-1]}: {outcome.reason}", pytrace=False)
    prepare(test, run)
    if not result.replays:
        test.plan.injected += run.choice.steps or ()
    else:
        try:
            test.run_once()
        except BaseException as error:
            if outcome.failure and failure_of(error) != outcome.failure:
                test.summary = unconfirmed(test.summary)
                test.summary += f"\n{NO_REPLAY} The search saw:\n{outcome.traceback}"
            raise
    test.summary = unconfirmed(test.summary)
    test.failure = outcome.error
    pytest.fail(f"{NO_REPLAY}\n\n{outcome.traceback}", pytrace=False)


def _explore(test: VirtualTest, count: int) -> Result:
    limit_s = test.settings.options.get("time_limit")
    progress = functools.partial(_show_progress, test.item.config)
    tally = Tally(test.item.module.__file__, test.item.originalname)
    with forks_of(test, may_share_setup=True) as workers:
        result = explore(workers, test.settings.seed, count, limit_s, tally, progress)
        if result.run is None or not result.replays or isinstance(result.outcome, Died):
            return result
        return result._replace(run=with_anchors(workers, result.run))


def _show_progress(config: pytest.Config, text: str) -> None:
    """With ``-v``, write to the terminal immediately, in case the search is interrupted."""
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    capture = config.pluginmanager.get_plugin("capturemanager")
    if terminal is not None and config.getoption("verbose") > 0:
        with capture.global_and_fixture_disabled() if capture else contextlib.nullcontext():
            terminal.write(f"\n{text}\n", flush=True)
