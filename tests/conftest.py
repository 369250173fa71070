"""The environment of all tests, Hypothesis' profiles, and the rules of the tiers."""

from __future__ import annotations

import fcntl
import gc
import logging
import os
import signal
from typing import TYPE_CHECKING

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.internal.conjecture import providers

from podwire.cluster.client import packet_path
from podwire.emulator.base import warning_filters
from tests.support.paths import PEERS

if TYPE_CHECKING:
    from collections.abc import Iterator

# A failed check of a field shows its values, as an assertion in a test file does.
pytest.register_assert_rewrite("tests.support.cluster.field_checks")

# No deadlines, because a busy host is not a failure.  The same code gets the same examples each
# time.
settings.register_profile(
    "whole", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True
)
# What `make test` runs, because it must finish within minutes; `make thorough` has all examples.
settings.register_profile("brief", settings.get_profile("whole"), max_examples=25)
settings.register_profile("quick", settings.get_profile("whole"), max_examples=7)
# `make mutants` needs the gate's examples, but not the smallest one that fails.
settings.register_profile(
    "mutants", settings.get_profile("brief"), phases=[Phase.explicit, Phase.generate]
)
# The scheduled CI run: new examples each time, and a failure prints how to reproduce it.
settings.register_profile(
    "random", settings.get_profile("whole"), derandomize=False, print_blob=True
)
# Hours of searching, for one test at a time.
settings.register_profile(
    "long", settings.get_profile("whole"), max_examples=10_000, derandomize=False
)
settings.load_profile("whole")

if (PEERS / "etcd").is_dir():
    os.environ.setdefault("PODWIRE_TEST_BGP", str(PEERS))
    os.environ.setdefault("PODWIRE_TEST_ETCD", str(PEERS / "etcd/usr/bin/etcd"))

# Unlike a user's test, one of ours must fail for a warning in the cluster's tasks.
warning_filters.is_isolated = False

# No test may reach the cluster that the developer's shell has selected.
os.environ.pop("PODWIRE_CLUSTER", None)

# kubectl and etcdctl would spend half of their short lives on threads and on collecting garbage.
os.environ.setdefault("GOGC", "off")
os.environ.setdefault("GOMEMLIMIT", "200MiB")
os.environ.setdefault("GOMAXPROCS", "1")

# A shell has what it starts in the background ignore Ctrl-C, nohup has it ignore SIGHUP, and so
# would all that tests start.
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    # This process still outlives its terminal; a handler is not inherited by programs.
    signal.signal(signal.SIGHUP, lambda *_: None)
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


def _raise_logged(record: logging.LogRecord) -> bool:
    """Fail the test on an internal error of the shell, which users see only as one line."""
    if record.exc_info and record.exc_info[1]:
        raise record.exc_info[1]
    return True


logging.getLogger("podwire.shell").addFilter(_raise_logged)


def pytest_configure(config: pytest.Config) -> None:
    """Prepare the run.

    In a short one Hypothesis does not read the source of every module for constants to try: that
    takes longer than most of the examples, and another module would mean other examples.
    """
    if stale := packet_path.inspect().stale:
        raise pytest.UsageError(f"the packet path is stale: {stale}; make compiled, or make pure")
    if config.getoption("--hypothesis-profile", None) in ("quick", "brief", "mutants"):
        providers._get_local_constants = lambda: providers._local_constants


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep modules and tests out of garbage collections: they stay, and are most of all objects."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        # With Python's 700, the collector takes a tenth of a simulation's time.
        gc.set_threshold(20_000)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Let one worker at a time import a file, so that the others find its bytecode.

    All workers collect the same files concurrently.  In a fresh clone, each of them would rewrite
    and compile nearly every file, which takes twice as long as the rest of the collection.
    """
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.fixture(autouse=True, scope="module")
def _collect_garbage() -> Iterator[None]:
    """Report unclosed resources in the file that leaked them, and keep later collections short."""
    yield
    gc.collect()
    gc.freeze()


def pytest_itemcollected(item: pytest.Item) -> None:
    """Report a serial test that would never run, because the Makefile finds them by their text."""
    if item.get_closest_marker("serial") and "mark.serial" not in item.path.read_text():
        error = "write pytest.mark.serial in the test's own file"
        item.ihook.pytest_collectreport(
            report=pytest.CollectReport(item.nodeid, "failed", error, [])
        )
