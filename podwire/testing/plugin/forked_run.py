"""One run of a search or a replay, on either clock: a fork in which pytest executes the test.

The fork calls pytest's hooks for the setup, the call and the teardown, so it has its own
function-scoped fixtures.  Its verdict comes from all the reports that pytest and its plugins
create meanwhile.  These reports reach neither the terminal nor xdist.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import traceback
import warnings
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

import pytest

from podwire.emulator.base.user_warnings import PodwireWarning
from podwire.testing.instances.errors import failure_of, skip_to_users_code
from podwire.testing.labels import TABLES
from podwire.testing.patches.installer import assign
from podwire.testing.plugin.failure_report import XPASS, has_passed_unexpectedly
from podwire.testing.plugin.fixture_scopes import (
    MissingFixtureError,
    can_provide,
    forget_shared_loops,
    is_shared_loop,
)
from podwire.testing.plugin.state import run_state, state_of
from podwire.testing.search.failure import Failure
from podwire.testing.search.runs import Outcome

if TYPE_CHECKING:
    from collections.abc import Callable, Generator
    from pathlib import Path

    from podwire.testing.search.plan import ChaosPlan


class Finding(NamedTuple):
    """A report of a run that did not pass, and its exception; a plugin may have raised none."""

    report: Any
    error: BaseException | None


class ForkedRun:
    """Takes a test through pytest's three phases; a subclass for each clock prepares the fork."""

    def __init__(self, item: pytest.Function, plan: ChaosPlan, base_directory: Path) -> None:
        """``base_directory`` is created for ``tmp_path``."""
        self.plan = plan
        # The name of a new cluster in real time.
        self.cluster_name = ""
        self._item, self._state = item, state_of(item)
        self._labels: dict[str, bool] = {}
        # The first report that has failed, the first with an expected failure, and a skip.
        self._failure: Finding | None = None
        self._expected_failure: Finding | None = None
        self._skip: Finding | None = None
        # The report of a call that has passed although ``xfail`` applies.
        self._unexpected_pass: Any = None
        self._warnings: list[warnings.WarningMessage] = []
        self._missing_fixture = ""
        # The exception of the report that pytest has created last.
        self._latest_error: BaseException | None = None
        self._scheduled = self._state.scheduled  # the teardown releases the test's state

        gc.freeze()  # the finalizers of earlier tests' garbage must not fail a run
        TABLES.append(self._labels)
        self._state.forked_run = self
        run = run_state(item.config)
        run.forget_clusters()
        forget_shared_loops(run.wider_fixtures)
        _use_base_directory(item.config, base_directory)
        for name in ("pytest_runtest_logreport", "pytest_exception_interact"):
            hook = getattr(item.config.pluginmanager.hook, name)
            for each in hook.get_hookimpls():
                hook._remove_plugin(each.plugin)
        item.config.pluginmanager.register(self)

    def run_phases(self) -> None:
        """Set the test up, call it if that has passed, and tear it down."""
        item, hooks = self._item, self._item.ihook
        with warnings.catch_warnings(record=True) as self._warnings:
            if self._phase("setup", lambda: hooks.pytest_runtest_setup(item=item)):
                self._phase("call", lambda: hooks.pytest_runtest_call(item=item))
            # With the parent as the next item, the fixtures of wider scopes stay.
            self._phase(
                "teardown", lambda: hooks.pytest_runtest_teardown(item=item, nextitem=item.parent)
            )

    def _phase(self, when: Any, hook: Callable[[], object]) -> bool:
        """Return whether the phase has passed."""
        call = self._call(when, hook)
        report = self._item.ihook.pytest_runtest_makereport(item=self._item, call=call)
        self.pytest_runtest_logreport(report)
        if report.skipped and hasattr(report, "wasxfail"):
            self._expected_failure = self._expected_failure or Finding(report, self._latest_error)
        elif report.skipped:
            self._skip = Finding(report, self._latest_error)
        elif has_passed_unexpectedly(report) or hasattr(report, "wasxfail"):
            self._unexpected_pass = report
        return bool(report.passed)

    def _call(self, when: Any, hook: Callable[[], object]) -> pytest.CallInfo[object]:
        """Execute the hook of a phase."""
        return pytest.CallInfo.from_call(hook, when)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None]:
        """Keep the exception, which a report lacks, after all other plugins have seen it."""
        yield
        self._latest_error = None if call.excinfo is None else call.excinfo.value

    def pytest_runtest_logreport(self, report: Any) -> None:
        """Receive the report of a phase or of a subtest."""
        # A strict ``xfail`` applies to the search, and not to each of its runs.
        if report.failed and not has_passed_unexpectedly(report) and self._failure is None:
            self._failure = Finding(report, self._latest_error)
            self._on_failure(self._failure)

    def _on_failure(self, finding: Finding) -> None:
        """React to the first failure."""

    @contextlib.contextmanager
    def setting_up(self, definition: Any, request: pytest.FixtureRequest) -> Generator[None]:
        """Enclose the setup of a fixture."""
        if definition.scope != "function" and not is_shared_loop(definition.argname):
            if can_provide(self._item, definition):
                self._missing_fixture = definition.argname
                pytest.skip("the pytest process must set this fixture up")
            self._item.addfinalizer(functools.partial(definition.finish, request))
        yield

    def _outcome(self, length_s: float) -> Outcome:
        """Return the verdict so far, and what the run's plan has recorded."""
        plan = self.plan
        own_warnings = (e for e in self._warnings if issubclass(e.category, PodwireWarning))
        outcome = Outcome(
            failure="",
            is_skipped=False,
            traceback="",
            injected=(*plan.injected,),
            lengths_s=(*plan.measured_s,),
            virtual_s=length_s,
            hosts=(*sorted(plan.hosts),),
            warnings=tuple(dict.fromkeys(str(each.message) for each in own_warnings)),
            missing_fixture=self._missing_fixture,
            reached=plan.reached or {},
            labels=self._labels,
            setup_files=frozenset(),
            shares_setup=False,
            needs_teardown=False,
            scopes=(*plan.scopes,),
            effective=(*plan.effective,),
            packets=(*plan.packets,),
            anchored=tuple(plan.anchored or ()),
            scheduled=(*self._scheduled.items(),),
        )
        if (finding := self._failure or self._expected_failure) is not None:
            error = finding.error or pytest.fail.Exception(finding.report.longreprtext)
            entry = skip_to_users_code(error.__traceback__)  # without the frames of pytest
            return outcome._replace(
                failure=failure_of(error),
                traceback="".join(traceback.format_exception(type(error), error, entry)),
                error=Failure.of(error),
                xfail_reason=None if self._failure else finding.report.wasxfail,
            )
        if self._skip is not None:
            text = str(self._skip.error or self._skip.report.longreprtext)
            return outcome._replace(is_skipped=True, traceback=text)
        if (report := self._unexpected_pass) is not None:
            reason = report.longrepr.removeprefix(XPASS) if report.failed else report.wasxfail
            return outcome._replace(xfail_reason=reason, is_xfail_strict=report.failed)
        return outcome


def _use_base_directory(config: pytest.Config, directory: Path) -> None:
    if (factory := getattr(config, "_tmp_path_factory", None)) is not None:
        directory.mkdir(mode=0o700)
        assign("pytest.TempPathFactory: _basetemp", factory, directory.resolve())


def learn_from(item: pytest.Item, outcome: Outcome) -> None:
    """In the pytest process, take note of what the fixtures of a run have requested."""
    if outcome.missing_fixture:
        raise MissingFixtureError(outcome.missing_fixture)
    is_unexpected_pass = outcome.xfail_reason is not None and not outcome.failure
    if is_unexpected_pass and item.get_closest_marker("xfail") is None:
        reason = str(outcome.xfail_reason)
        item.add_marker(pytest.mark.xfail(reason=reason, strict=outcome.is_xfail_strict))


def end_like(outcome: Outcome) -> NoReturn:
    """In the pytest process, end the test as a run has ended that did not pass."""
    __tracebackhide__ = True
    if outcome.is_skipped:
        pytest.skip(outcome.traceback)
    if outcome.xfail_reason is not None:
        pytest.xfail(outcome.xfail_reason)
    pytest.fail(outcome.traceback, pytrace=False)
