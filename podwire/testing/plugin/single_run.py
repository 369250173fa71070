"""Runs a test in virtual time once, unless it needs a search or a replay."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire import features
from podwire.testing.plugin.own_files import is_small, own_directories
from podwire.testing.plugin.state import state_of
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.snapshots import DirectorySnapshot
from podwire.testing.simulation.simulation import default_jitter_us

if TYPE_CHECKING:
    from podwire.testing.plugin import fault_search, regression
    from podwire.testing.plugin.replay import ReplayFile
    from podwire.testing.plugin.virtual import VirtualTest
else:
    fault_search = features.deferred("testing.plugin.fault_search")
    regression = features.deferred("testing.plugin.regression")


def run_or_search(test: VirtualTest) -> None:
    """Run a test as its marker and the command line specify."""
    __tracebackhide__ = True
    options = test.settings.options
    has_file = test.item.config.getoption("--podwire-replay") is not None
    if has_file or "explore" in options or options.get("replay"):
        fault_search.replay_or_search(test)
    else:
        _run_with_schedules(test)


def _run_with_schedules(test: VirtualTest) -> None:
    """Run a test once and, if it passes a replay file to ``schedule()``, try the file's runs."""
    __tracebackhide__ = True
    snapshots = {root: DirectorySnapshot(root) for root in own_directories(test) if is_small(root)}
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
    if files:
        regression.check_scheduled(test, files, snapshots)
