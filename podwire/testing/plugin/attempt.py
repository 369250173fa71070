"""What the workers of a search in virtual time do: start the cluster, and fork for each run."""

from __future__ import annotations

import contextlib
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.cpython.forked_loop import loop_kept_across_fork
from podwire.testing.labels import LISTENERS
from podwire.testing.plugin.fixture_scopes import forget_function_fixtures, is_shared_loop
from podwire.testing.plugin.fixtures import DeferredFixtures
from podwire.testing.plugin.forked_run import ForkedRun
from podwire.testing.search import lines
from podwire.testing.search.file_events import FileEvents
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.setup_effects import SetupEffects
from podwire.testing.search.shared_files import RunFiles, SharedFiles
from podwire.testing.search.snapshots import DirectorySnapshot
from podwire.testing.simulation.membership import member_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Sequence

    import pytest

    from podwire.testing.plugin.virtual import VirtualTest
    from podwire.testing.search.core.reactor import CodeLocation
    from podwire.testing.search.runs import Outcome, Run


class Attempt(ForkedRun):
    """Each run gets the worker's temporary files as they were when ``fork`` was called."""

    def __init__(
        self,
        test: VirtualTest,
        fork: Callable[[], Run],
        may_share_setup: bool,
        shared_files: SharedFiles,
        packages: Sequence[str] = (),
    ) -> None:
        """Runs may share the code before their first block only if they have one seed for it.

        ``packages`` are the paths of the installed packages whose lines runs report.
        """
        super().__init__(test.item, ChaosPlan(), Path(tempfile.gettempdir(), "pytest"))
        # The pytest process repeats a failure for its report, and this style is the fastest.
        test.item.config.option.tbstyle = "native"
        # A test that has passed a replay file to ``schedule()`` has already run.
        forget_function_fixtures(test.item)
        test.fixtures = DeferredFixtures()
        self._packages = packages
        self._may_share_setup = may_share_setup
        self._test, self._fork = test, fork
        # The cluster lives until the process ends.
        self._stack = contextlib.ExitStack()
        self._simulation = test.simulation = self._stack.enter_context(test.start())
        self._events, self._files = FileEvents(), RunFiles(shared_files)
        self._effects: SetupEffects | None = None
        self._shares_setup = False
        self._setup_sites: set[CodeLocation] = set()

    def run(self) -> Outcome:
        """Return only in the forks."""
        test, plan = self._test, self.plan
        lines.watch(self._packages)
        test.before_test, test.before_first_block = self._begin_test, self._share_setup
        test.follow(plan)
        self._fork_for_each_run()
        # The first run of a search tries to share its setup, and that of a replay has no lengths.
        if self._tries_to_share() or plan.lengths_s is None:
            self._effects = SetupEffects(self._simulation, self._events, self._files)
        began_at = self._simulation.loop.time()
        self.run_phases()
        self._events.listeners.clear()
        self._files.end()
        outcome = self._outcome(self._simulation.loop.time() - began_at)
        return outcome._replace(
            setup_files=frozenset(file for file, line in self._setup_sites if line),
            shares_setup=self._shares_setup,
            needs_teardown=plan.teardown.is_noticed
            or (plan.teardown.has_skipped and outcome.failure != ""),
            is_only_reported=self._is_only_reported(),
            needs_turns=self._effects is not None and self._effects.of_fixtures,
        )

    def _is_only_reported(self) -> bool:
        finding = self._failure or self._expected_failure
        if finding is None or finding.report.when == "setup":
            return False
        return finding.error is None or finding.error is not self._test.raised

    @contextlib.contextmanager
    def setting_up(self, definition: Any, request: pytest.FixtureRequest) -> Generator[None]:
        """See ``ForkedRun``.  Runs can share the loop of pytest-asyncio, which they never use."""
        with contextlib.ExitStack() as stack:
            stack.enter_context(super().setting_up(definition, request))
            if self._effects is not None and is_shared_loop(definition.argname):
                stack.enter_context(self._effects.ignoring_descriptors())
            yield

    def _fork_for_each_run(self) -> None:
        self._events.listeners.clear()
        snapshot = DirectorySnapshot(Path(tempfile.gettempdir()))
        snapshot.release()
        run = self._fork()
        snapshot.restore()
        self._files.begin()
        self._events.listeners.append(self._files.note)
        run.apply_to(self.plan)
        self._test.limit_s = run.limit_s

    def _tries_to_share(self) -> bool:
        return self._may_share_setup and self.plan.setup_seed is not None

    def _begin_test(self) -> None:
        if self._effects is not None:
            self._effects.begin_test()
        if self._tries_to_share():
            LISTENERS.append(self._setup_sites.add)

    def _share_setup(self) -> None:
        """Let this and all later runs begin here, if the test and its fixtures allow it."""
        LISTENERS.clear()
        is_shareable = self._effects is not None and self._effects.end()
        self._shares_setup = is_shareable and self._tries_to_share()
        if self._shares_setup:
            with loop_kept_across_fork(self._simulation.loop), member_of(None):
                self._fork_for_each_run()
            assert self._test.limit_s is not None
            self._test.replace_limit(self._test.limit_s)
