"""Adds Podwire's sections to pytest's report of a phase that has failed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.testing.plugin.state import CLUSTER_FIXTURES, run_state

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.testing.plugin.state import TestState

XPASS: Final = "[XPASS(strict)] "


def add_sections(test: TestState, report: Any, error: BaseException | None) -> None:
    """Add the faults of the failed run, remedies, and the state of the clusters."""
    if (virtual := test.virtual) is not None:
        # A simulation cannot be described from here, so the report of the whole call follows.
        virtual.has_failed_subtest |= virtual.is_running
        if virtual.is_running or test.forked_run is not None:
            return
    if report.when == "call" and not has_passed_unexpectedly(report):
        _add_failed_run(test, report, error)
    report.sections += _titled(_fixture_advice(test.item, error))
    describe_clusters(test, has_ended=report.when == "teardown")
    report.sections += _titled(test.pending_sections)
    test.pending_sections = {}


def has_failed(test: TestState, report: Any) -> bool:
    """Return whether a report needs sections; pytest fails a call for its subtests only later."""
    virtual = test.virtual
    has_failed_subtest = virtual is not None and virtual.has_failed_subtest
    return bool(report.failed or (report.when == "call" and has_failed_subtest))


def has_passed_unexpectedly(report: Any) -> bool:
    """Return whether a test has failed only because of ``xfail(strict=True)``."""
    return isinstance(report.longrepr, str) and report.longrepr.startswith(XPASS)


def _titled(sections: Mapping[str, str]) -> list[tuple[str, str]]:
    return [(f"podwire: {title}", text) for title, text in sections.items()]


def _add_failed_run(test: TestState, report: Any, error: BaseException | None) -> None:
    """Add what a search or a replay has found, and what a simulation knew before it ended."""
    runner = test.virtual or test.real
    # Only the pytest process writes a replay file.
    if (test.cluster or runner) and test.forked_run is None:
        from podwire.testing.plugin.replay import add_section

        if test.real is not None:
            test.real.show_failed_run(report)
        add_section(test.item, report, error, test.cluster, runner)
    if test.virtual is not None:
        report.sections += _titled(test.virtual.sections)


def _fixture_advice(item: pytest.Item, error: BaseException | None) -> dict[str, str]:
    """Return a section with the remedy if pytest has rejected a fixture that uses a cluster."""
    if not isinstance(error, pytest.fail.Exception):
        return {}
    message = str(error)
    requested = getattr(item, "fixturenames", ())
    if not any(name in requested or name in message for name in CLUSTER_FIXTURES):
        return {}
    from podwire.testing.plugin.fixture_advice import TITLE, advice_for

    advice = advice_for(message)
    return {} if advice is None else {TITLE: advice}


def describe_clusters(test: TestState, *, has_ended: bool = False) -> None:
    """Prepare the report of a test's first failure; after its teardown, without its own cluster."""
    watch = run_state(test.item.config).watch
    if watch is None or test.has_failed:
        return
    from podwire.testing.report import CAPTURES

    own = None if has_ended else test.cluster
    test.has_failed = True
    test.pending_sections = sections = watch.describe(test.item, own)
    if own is None:
        return
    if test.capture_files:
        sections[CAPTURES] = "\n".join(map(str, test.capture_files))
    if test.keeps_failed_cluster and test.has_own_cluster:
        text = f'eval "$(podwire env --name {own.name})"\npodwire down --name {own.name}'
        sections["the cluster is still running"] = text
    elif test.keeps_failed_cluster:
        text = "Other tests use the shared cluster, so only podwire_cluster can be kept."
        sections["--podwire-keep has no effect"] = text
