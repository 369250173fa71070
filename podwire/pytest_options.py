"""The ``--podwire-*`` options of pytest.

Every run of pytest loads this module, so it imports an option's code only if the option is given.
"""

from __future__ import annotations

from typing import Any, Final

import pytest

_LONG_SEARCH_OPTIONS: Final = ("time-budget", "seed", "shard", "spread", "summary", "guide")


def add_options(parser: pytest.Parser) -> None:
    """Declare the options and the ini settings."""
    group = parser.getgroup("podwire")
    group.addoption(
        "--podwire-attach",
        metavar="NAME",
        help="give tests this running cluster instead of a new one, and remove only their own "
        "objects and faults; a test that needs another cluster gets its own",
    )
    group.addoption(
        "--podwire-keep",
        action="store_true",
        help="keep the podwire_cluster of each failed test running, and print how to connect to it",
    )
    group.addoption(
        "--podwire-logs",
        action="store_true",
        help="add the logs of all cluster components to the report of a failed test",
    )
    group.addoption(
        "--podwire-capture",
        metavar="DIRECTORY",
        help="capture the packets of all nodes, and keep the pcapng files of failed tests in "
        "this directory; each initial node is captured until it crashes, for up to 100,000 packets "
        "(default: no capture)",
    )
    group.addoption(
        "--podwire-explore",
        metavar="N",
        type=int,
        help="make N runs of each test whose marker has explore=, instead of the marker's number",
    )
    _add_long_search_options(parser, group)
    group.addoption(
        "--podwire-concurrency",
        metavar="N",
        type=int,
        help="run N runs of a search or replay in real time concurrently (default: as many as "
        "the host's CPUs, memory and load allow)",
    )
    group.addoption(
        "--podwire-replay",
        metavar="FILE",
        help="run the test that this file names with the file's seed and faults; if that passes, "
        "try nearby runs or, in real time, repeat it",
    )
    parser.addini(
        "podwire_replay_dir",
        "directory for new replay files, relative to the rootdir (default: .podwire-replays)",
    )
    group.addoption(
        "--podwire-kubernetes",
        metavar="DIRECTORY",
        help="run the real control plane of this directory in all clusters in real time, except "
        "those with their own argument kubernetes",
    )
    group.addoption(
        "--podwire-as-kind",
        action="store_true",
        help="replace kind with 'podwire kind' for tests that create clusters with kind",
    )


def _add_long_search_options(parser: pytest.Parser, group: Any) -> None:
    group.addoption(
        "--podwire-time-budget",
        metavar="DURATION",
        help="search each test whose marker has explore= for this long, such as 90s or 2h, instead "
        "of for the marker's number of runs; shrinking a failure takes additional time",
    )
    group.addoption(
        "--podwire-seed",
        metavar="SEED",
        help="search with this integer instead of the marker's seed; `random` prints a new one",
    )
    group.addoption(
        "--podwire-shard",
        metavar="I/N",
        help="do only part I of N of each search, counted from 1",
    )
    group.addoption(
        "--podwire-spread",
        action="store_true",
        help="divide each search among all workers of pytest-xdist",
    )
    group.addoption(
        "--podwire-summary",
        metavar="FILE",
        help="write the runs, faults and labels of all searches to this file, as JSON",
    )
    group.addoption(
        "--podwire-guide",
        metavar="PACKAGE",
        action="append",
        help="let the lines of this installed package guide searches in virtual time; repeatable, "
        "and adds to the ini setting `podwire_guide`",
    )
    parser.addini("podwire_guide", "installed packages whose lines guide searches", type="args")


def apply_options(config: pytest.Config) -> None:
    """Validate the options, and apply those that concern the whole run."""
    if config.getoption("--podwire-attach") is not None:
        from podwire.testing.plugin import attach_option

        attach_option.apply_option(config)
    for option in ("--podwire-explore", "--podwire-concurrency"):
        if (count := config.getoption(option)) is not None and count < 1:
            raise pytest.UsageError(f"{option}: expected a positive integer, got {count}")
    if config.getoption("--podwire-replay") is not None:
        from podwire.testing.plugin.replay import replay_of

        replay_of(config)  # validates the file
    values = [config.getoption(f"--podwire-{name}") for name in _LONG_SEARCH_OPTIONS]
    if any(value not in (None, False) for value in values):
        from podwire.testing.plugin.long_searches import configure

        configure(config)
    if config.getoption("--podwire-kubernetes"):
        from podwire.testing.plugin.kubernetes_option import apply_option

        apply_option(config)
    if config.getoption("--podwire-as-kind"):
        from podwire.testing.plugin.kind_option import replace_kind

        replace_kind(config)
