"""The marker's ``explore``: runs a virtual-time test in forks, and its simplest failure here."""

from __future__ import annotations

import contextlib
import functools
import importlib
import os
import shutil
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from podwire.emulator.testing.backends.leftovers import create_directory
from podwire.emulator.testing.instances.errors import failure_of, warn
from podwire.emulator.testing.plugin.attempt import Attempt
from podwire.emulator.testing.plugin.replay import plan_for, replay_of
from podwire.emulator.testing.search.explorer import explore
from podwire.emulator.testing.search.plan import ChaosPlan
from podwire.emulator.testing.search.runs import Outcome, Run
from podwire.emulator.testing.search.snapshots import DirectorySnapshot
from podwire.emulator.testing.search.tally import Tally
from podwire.emulator.testing.search.workers import Died, Workers

if TYPE_CHECKING:
    from podwire.emulator.testing.plugin.virtual import VirtualTest
    from podwire.emulator.testing.search.explorer import Result

MAX_WORKERS: Final = 32
# What most runs would import.  Workers inherit these modules, and their runs do too.
PRELOADED: Final = (
    "dns.rdtypes.IN.A",
    "podwire.agents.node.control.tcp_ends",
    "podwire.emulator.net.stack.ip.redirects",
    "podwire.emulator.testing.search.chaos",
    "podwire.emulator.userland.dns.queries",
    "podwire.emulator.userland.images.pause",
)
NO_REPLAY: Final = (
    "The failure does not replay: the same seed and faults gave another result. The test depends "
    "on something outside the simulation, such as a file, a process or the address of an object."
)


def run_or_search(test: VirtualTest) -> None:
    """Replay the file that the command line names, search, or run the test once."""
    __tracebackhide__ = True
    config, options = test.item.config, test.settings.options
    replay = replay_of(config)
    if replay is None and "explore" in options:
        _search(test, config.getoption("--podwire-explore") or options["explore"])
        return
    if replay is not None and replay.seed is not None:
        options["seed"] = replay.seed if replay.cluster_seed is None else replay.cluster_seed
        test.limit_s = options.get("time_limit", replay.time_limit)
    plan = plan_for(config, test.settings)
    test.follow(plan)
    with test.start() as simulation:
        test.run(simulation)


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
    test.follow(plan := ChaosPlan())
    run.apply_to(plan)
    test.limit_s = run.limit_s
    if not result.replays:
        plan.injected += run.choice.steps or ()
    else:
        try:
            with test.start() as simulation:
                test.run(simulation)
        except BaseException as error:
            if outcome.failure and failure_of(error) != outcome.failure:
                test.summary += f"\n{NO_REPLAY} The search saw:\n{outcome.traceback}"
            raise
    pytest.fail(f"{NO_REPLAY}\n\n{outcome.traceback}", pytrace=False)


def _explore(test: VirtualTest, count: int) -> Result:
    # There is one tmp_path, so runs that use it take turns.
    own_files = test.item.funcargs.get("tmp_path")
    roots = [Path(own_files)] if isinstance(own_files, os.PathLike) else []
    snapshots = [*map(DirectorySnapshot, roots)]
    for name in PRELOADED:
        importlib.import_module(name)
    folder = create_directory()
    parallel = 1 if snapshots else _worker_count(test.item.config)
    workers = Workers[Run, Outcome](parallel, folder, lambda fork: Attempt(test, roots, fork).run())
    try:
        limit_s = test.settings.options.get("time_limit")
        progress = functools.partial(_show_progress, test.item.config)
        tally = Tally(test.item.module.__file__, test.item.originalname)
        return explore(workers, test.settings.seed, count, limit_s, tally, progress)
    finally:
        workers.close()
        shutil.rmtree(folder, ignore_errors=True)
        for snapshot in snapshots:
            snapshot.restore()


def _show_progress(config: pytest.Config, text: str) -> None:
    """With ``-v``, write to the terminal immediately, in case the search is interrupted."""
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    capture = config.pluginmanager.get_plugin("capturemanager")
    if terminal is not None and config.getoption("verbose") > 0:
        with capture.global_and_fixture_disabled() if capture else contextlib.nullcontext():
            terminal.write(f"\n{text}\n", flush=True)


def _worker_count(config: pytest.Config) -> int:
    sharing = int(getattr(config, "workerinput", {}).get("workercount", 1))
    cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    return max(1, min(MAX_WORKERS, (cpus or 1) // sharing))
