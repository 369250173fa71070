"""Runs a test in virtual time once, in the pytest process."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire import features
from podwire.testing.plugin.state import state_of
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.simulation.simulation import default_jitter_us

if TYPE_CHECKING:
    from podwire.testing.plugin import regression
    from podwire.testing.plugin.replay import ReplayFile
    from podwire.testing.plugin.virtual import VirtualTest
else:
    regression = features.deferred("testing.plugin.regression")


def run_single(test: VirtualTest) -> None:
    """Run a test that needs neither a search nor the replay of a recorded run."""
    __tracebackhide__ = True
    config = test.item.config
    if config.getoption("--podwire-replay") is None:
        _run_with_schedules(test)
    else:  # a plain schedule
        from podwire.testing.plugin.replay import plan_for

        test.follow(plan_for(config, test.settings))
        test.run_once()


def _run_with_schedules(test: VirtualTest) -> None:
    """Run a test once and, if it passes a replay file to ``schedule()``, try the file's runs."""
    __tracebackhide__ = True
    state = state_of(test.item)
    # One for each call.  Two are enough to know that there are several.
    files: list[ReplayFile] = []

    def note_file(source: str) -> None:
        state.note_schedule(source)
        if len(files) < 2 and source in state.scheduled:
            files.append(regression.scheduled_file(source, state.scheduled[source]))

    test.on_schedule = note_file
    seed = test.settings.seed
    test.follow(ChaosPlan(seed, jitter_us=default_jitter_us(seed)))
    try:
        test.run_once()
    except (Exception, pytest.fail.Exception) as error:
        if len(files) == 1:
            regression.record_scheduled_failure(test, files[0], error)
        raise
    if files and not test.has_reported_failure():
        regression.check_scheduled(test, files)
