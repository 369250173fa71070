"""What the workers of a search do: start the cluster, fork for each run, and report its outcome."""

from __future__ import annotations

import contextlib
import tempfile
import traceback
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.cpython.forked_loop import loop_kept_across_fork
from podwire.testing.instances.errors import failure_of
from podwire.testing.labels import LISTENERS, TABLES
from podwire.testing.plugin.state import state_of
from podwire.testing.search import lines
from podwire.testing.search.failure import Failure
from podwire.testing.search.file_events import FileEvents
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.runs import Outcome
from podwire.testing.search.setup_effects import SetupEffects
from podwire.testing.search.shared_files import RunFiles, SharedFiles
from podwire.testing.search.snapshots import DirectorySnapshot
from podwire.testing.simulation.membership import member_of

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.testing.plugin.virtual import VirtualTest
    from podwire.testing.search.core.reactor import CodeLocation
    from podwire.testing.search.runs import Run


class Attempt:
    """Each run gets the files in ``roots`` as they were when ``fork`` was called."""

    def __init__(
        self,
        test: VirtualTest,
        roots: Sequence[Path],
        fork: Callable[[], Run],
        may_share_setup: bool,
        shared_files: SharedFiles,
        packages: Sequence[str] = (),
    ) -> None:
        """Runs may share the code before their first block only if they have one seed for it.

        ``packages`` are the paths of the installed packages whose lines runs report.
        """
        self._packages = packages
        self._may_share_setup = may_share_setup
        self._test, self._roots, self._fork = test, roots, fork
        # The cluster lives until the process ends.
        self._stack = contextlib.ExitStack()
        self._simulation = self._stack.enter_context(test.start())
        self._events, self._files = FileEvents(), RunFiles(shared_files)
        self._effects: SetupEffects | None = None
        self._shares_setup = False
        self._setup_sites: set[CodeLocation] = set()

    def run(self) -> Outcome:
        """Return only in the forks."""
        test, labels = self._test, dict[str, bool]()
        TABLES.append(labels)
        lines.watch(self._simulation, self._packages)
        test.before_test, test.before_first_block = self._observe_setup, self._share_setup
        test.follow(plan := ChaosPlan())
        self._fork_for_each_run()
        failure, text, is_skipped, began_at = "", "", False, self._simulation.loop.time()
        described = None
        try:
            test.run(self._simulation, describe=False)
        except pytest.skip.Exception:
            is_skipped = True
        except BaseException as error:
            failure, text = failure_of(error), "".join(traceback.format_exception(error))
            described = Failure.of(error)
        self._events.listeners.clear()
        self._files.end()
        return Outcome(
            failure,
            is_skipped,
            text,
            injected=(*plan.injected,),
            lengths_s=(*plan.measured_s,),
            virtual_s=self._simulation.loop.time() - began_at,
            hosts=(*sorted(plan.hosts),),
            served_errors=tuple((each.place, each.text) for each in test.errors),
            reached=plan.reached or {},
            labels=labels,
            setup_files=frozenset(file for file, line in self._setup_sites if line),
            shares_setup=self._shares_setup,
            needs_teardown=plan.teardown.is_noticed
            or (plan.teardown.has_skipped and failure != ""),
            error=described,
            scopes=(*plan.scopes,),
            effective=(*plan.effective,),
            packets=(*plan.packets,),
            anchored=tuple(plan.anchored or ()),
            scheduled=(*state_of(test.item).scheduled.items(),),
        )

    def _fork_for_each_run(self) -> None:
        self._events.listeners.clear()
        snapshots = [*map(DirectorySnapshot, (Path(tempfile.gettempdir()), *self._roots))]
        for snapshot in snapshots:
            snapshot.release()
        run = self._fork()
        for snapshot in snapshots:
            snapshot.restore()
        self._files.begin()
        self._events.listeners.append(self._files.note)
        run.apply_to(self._test.plan)
        self._test.limit_s = run.limit_s

    def _observe_setup(self) -> None:
        if self._may_share_setup and self._test.plan.setup_seed is not None:
            self._effects = SetupEffects(self._simulation, self._events, self._files)
            LISTENERS.append(self._setup_sites.add)

    def _share_setup(self) -> None:
        """Let this and all later runs begin here, if the test allows it."""
        LISTENERS.clear()
        self._shares_setup = self._effects is not None and self._effects.end()
        if self._shares_setup:
            with loop_kept_across_fork(self._simulation.loop), member_of(None):
                self._fork_for_each_run()
            assert self._test.limit_s is not None
            self._test.replace_limit(self._test.limit_s)
