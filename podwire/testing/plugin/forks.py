"""Runs a virtual-time test in forks, and then one of these runs in the pytest process."""

from __future__ import annotations

import contextlib
import importlib
import os
import shutil
from typing import TYPE_CHECKING, Final

import pytest

from podwire import features
from podwire.testing.backends.leftovers import create_directory
from podwire.testing.plugin.attempt import Attempt
from podwire.testing.plugin.forked_run import end_like, learn_from
from podwire.testing.plugin.search_options import from_controller
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.shared_files import SharedFiles, files_open_for_writing
from podwire.testing.search.workers import Died, Workers, worker_count

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

    from podwire.testing.plugin.virtual import VirtualTest

MAX_WORKERS: Final = 32
# What most runs would import.  Workers inherit these modules, and their runs do too.
PRELOADED_FEATURES: Final = ("controllers", "diagnosis", "reports", "search", "yaml")
PRELOADED: Final = (
    "dns.rdtypes.IN.A",
    "podwire.agents.node.control.tcp_ends",
    "podwire.emulator.net.stack.ip.redirects",
    "podwire.testing.search.chaos",
    "podwire.emulator.userland.dns.queries",
    "podwire.emulator.userland.images.pause",
)
NO_REPLAY: Final = (
    "The failure does not replay: the same seed and faults gave another result. The test depends "
    "on something outside the simulation, such as a file, a process or the address of an object."
)


@contextlib.contextmanager
def forks_of(
    test: VirtualTest, *, may_share_setup: bool, packages: Sequence[str] = ()
) -> Generator[Workers[Run, Outcome]]:
    """Provide workers for the runs of a test, and restore its files afterwards."""
    features.load(*PRELOADED_FEATURES)
    for name in PRELOADED:
        importlib.import_module(name)
    folder = create_directory()
    files = SharedFiles(folder, files_open_for_writing(_output_files(test.item.config)))
    workers = Workers[Run, Outcome](
        cpu_share(test.item.config),
        folder,
        lambda fork: Attempt(test, fork, may_share_setup, files, packages).run(),
        files,
    )

    def on_result(outcome: Outcome) -> None:
        learn_from(test.item, outcome)
        if outcome.needs_turns:
            workers.take_turns()

    workers.on_result = on_result
    try:
        yield workers
    finally:
        workers.close()
        shutil.rmtree(folder, ignore_errors=True)


def prepare(test: VirtualTest, run: Run) -> None:
    """Configure the test so that its next execution in the pytest process repeats ``run``."""
    test.follow(plan := ChaosPlan())
    run.apply_to(plan)
    test.limit_s = run.limit_s


def repeat_here(test: VirtualTest, run: Run, outcome: Outcome | Died) -> None:
    """Execute a run of the forks in the pytest process, and raise its failure."""
    __tracebackhide__ = True
    prepare(test, run)
    if isinstance(outcome, Died) or not outcome.is_only_reported:
        test.run_with_fixtures()
        return
    # pytest reports this failure again, but possibly only after the teardown.
    test.failure = outcome.error
    with contextlib.suppress(pytest.skip.Exception, pytest.xfail.Exception):
        test.run_with_fixtures(is_failing=True)
    end_like(outcome)


def _output_files(config: pytest.Config) -> list[os.stat_result]:
    """Return the files to which pytest's own standard output and standard error lead.

    These are the files that capture the output, and those that receive it without capturing.
    """
    capture = config.pluginmanager.get_plugin("capturemanager")
    found = _standard_files()
    with capture.global_and_fixture_disabled() if capture else contextlib.nullcontext():
        return found + _standard_files()


def _standard_files() -> list[os.stat_result]:
    found = []
    for number in (1, 2):
        with contextlib.suppress(OSError):
            found.append(os.fstat(number))
    return found


def cpu_share(config: pytest.Config) -> int:
    """Return this process's share of the CPUs, which all of xdist's workers on the host use."""
    return min(MAX_WORKERS, worker_count(sharing=workers_on_host(config)))


def workers_on_host(config: pytest.Config) -> int:
    """Return how many pytest processes share the host, including this one."""
    workers = getattr(config, "workerinput", {}).get("workercount", 1)
    return int(from_controller(config).get("workers_on_host", workers))
