"""Follows every cluster of a pytest run, so that each contributes to a failed test's report.

A test can reach any running cluster, for example through a global variable, so its fixtures decide
only the order.  Nothing here contacts a cluster before something has failed.
"""

from __future__ import annotations

import contextlib
import dataclasses
import threading
import weakref
from collections import deque
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.testing import report
from podwire.testing.backends.processes import RealTime
from podwire.testing.plugin.loop_advice import LoopOwner
from podwire.testing.stopped_loops import explain, stopped_replicas

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Generator, Sequence

    from podwire.testing.cluster import Cluster
    from podwire.testing.plugin.state import RunState

# A test that starts clusters in a loop reports only the last ones that exceptions have stopped.
MAX_STOPPED: Final = 3
# The running clusters that one report reads, because each can take seconds.
MAX_RUNNING: Final = 5
STOPPED_LOOP: Final = "served code did not run during this test"


@dataclasses.dataclass
class _Running:
    """A cluster in real time."""

    # The fixture that has started it, if any.
    fixture: str | None
    # The spans of the active faults for which the current test is not responsible.
    inherited: list[list[float]] = dataclasses.field(default_factory=list[list[float]])


class ClusterWatch:
    """The ``Observer`` of one pytest run."""

    def __init__(self, config: pytest.Config, run: RunState) -> None:
        self._has_logs = bool(config.getoption("--podwire-logs"))
        self._run = run
        self._running = weakref.WeakKeyDictionary["Cluster", _Running]()
        self._loop_owners = weakref.WeakKeyDictionary["asyncio.AbstractEventLoop", LoopOwner]()
        # Of the current test: the reports of clusters that have stopped, by name.
        self._stopped: deque[tuple[str, dict[str, str]]] = deque(maxlen=MAX_STOPPED)
        self._idle_loops: list[str] = []

    def on_started(self, cluster: Cluster) -> None:
        """See ``Observer``."""
        if cluster._chaos.on_schedule is None:  # a test in virtual time may have set its own
            cluster._chaos.on_schedule = self._run.note_schedule
        is_real = isinstance(cluster._machines, RealTime)
        if self._run.test is not None and not self._run.fixtures_in_setup:
            self._run.test.started_clocks.add("real" if is_real else "virtual")
        if is_real:
            self._running[cluster] = _Running(next(reversed(self._run.fixtures_in_setup), None))
            report.begin_period(cluster)
        elif not self._has_own_reporter(cluster):
            report.begin_period(cluster, is_virtual=True)

    async def on_failure(self, cluster: Cluster) -> None:
        """See ``Observer``."""
        if self._run.test is None or self._has_own_reporter(cluster):
            return
        if cluster in self._running or not isinstance(cluster._machines, RealTime):
            sections = await report.sections(cluster, logs=self._has_logs)
            self._stopped.append((cluster.name, sections))

    def on_stopping(self, cluster: Cluster) -> None:
        """See ``Observer``."""
        self._running.pop(cluster, None)

    def remedy_for(self, loop: asyncio.AbstractEventLoop) -> str | None:
        """See ``Observer``."""
        if (owner := self._loop_owners.get(loop)) is None:
            return None
        return owner.remedy(None if self._run.test is None else self._run.test.item)

    def base_directory(self) -> str | None:
        """See ``Observer``."""
        return self._run.base_directory

    def begin_test(self) -> None:
        """Leave what has happened so far out of the next report."""
        self._stopped.clear()
        self._idle_loops = []
        for cluster, running in [*self._running.items()]:
            report.begin_period(cluster)
            running.inherited = [span for _, span in cluster._journal.active_faults()]

    def active_spans(self) -> list[list[float]]:
        """Return the spans of the active faults of all clusters."""
        return [span for each in [*self._running] for _, span in each._journal.active_faults()]

    def end_fixture_setup(
        self, definition: Any, request: Any, earlier: Sequence[list[float]]
    ) -> None:
        """Attribute new served code to a fixture, and new faults if it outlives the test.

        ``earlier`` has the ``active_spans`` from before its setup.
        """
        for cluster, running in [*self._running.items()]:
            for replica in stopped_replicas(cluster._served):
                is_new = replica._loop not in self._loop_owners
                if is_new and (owner := LoopOwner.of(definition, request)):
                    self._loop_owners[replica._loop] = owner
            if definition.scope != "function":
                spans = (span for _, span in cluster._journal.active_faults())
                running.inherited += [span for span in spans if span not in earlier]

    @contextlib.contextmanager
    def calling(self, item: pytest.Item) -> Generator[None]:
        """Find the served code whose event loop does not run at all during a test's call."""
        has_run: dict[asyncio.AbstractEventLoop, threading.Event] = {}
        stopped = [each for one in self._of(item) for each in stopped_replicas(one._served)]
        for loop in dict.fromkeys(each._loop for each in stopped):
            has_run[loop] = threading.Event()
            if not loop.is_closed():
                loop.call_soon_threadsafe(has_run[loop].set)
        try:
            yield
        finally:
            self._idle_loops = [
                explain([each for each in stopped if each._loop is loop])
                for loop, event in has_run.items()
                if not event.is_set()
            ]

    def check_real_time(self, item: Any) -> None:
        """Raise pytest.UsageError if a marker cannot apply to the cluster of a test's fixture."""
        info = item._fixtureinfo
        automatic = {None, *info.initialnames} - {*info.argnames}
        for cluster in self._of(item):
            if (fixture := self._running[cluster].fixture) not in automatic:
                raise pytest.UsageError(
                    'time="virtual", explore and replay need a new cluster for each run, so they '
                    f"do not apply to the cluster of the fixture {fixture!r}: use podwire_cluster",
                )

    def check_healed(self, item: pytest.Item, cleaned: Cluster | None) -> None:
        """Fail a test that has left a fault, unless its fixture has ``cleaned`` the cluster up."""
        __tracebackhide__ = True
        for cluster, running in [*self._running.items()]:
            for text, span in () if cluster is cleaned else cluster._journal.active_faults():
                if not any(span is each for each in running.inherited):
                    raise AssertionError(
                        f"{item.name} has left the fault '{text}' active, so it affects later "
                        "tests: exit the fault's block in the test, or use the fixture "
                        "podwire_shared, which heals it",
                    )

    def describe(self, item: pytest.Item, own: Cluster | None) -> dict[str, str]:
        """Return the sections of a failed test's report; ``own`` is its fixture's cluster."""
        # Two objects can be attached to one cluster, and the one with faults knows more.
        running = sorted([*self._running], key=lambda each: not each._journal.entries)
        related = self._of(item)
        names = {each.name for each in (related if own is None else [own, *related])}
        others = sorted(running, key=lambda each: each.name not in names)
        clusters: dict[str, Cluster] = {}
        for cluster in others if own is None else [own, *others]:
            clusters.setdefault(cluster.name, cluster)
        reports = {
            name: report.describe(cluster, logs=self._has_logs)
            for name, cluster in [*clusters.items()][:MAX_RUNNING]
        }
        reports |= {name: sections for name, sections in self._stopped if name not in reports}
        names |= {name for name, _ in self._stopped}
        unread = [name for name in clusters if name not in reports]
        reports = {name: each for name, each in reports.items() if each or name in names}
        found = {STOPPED_LOOP: "\n".join(self._idle_loops)} if self._idle_loops else {}
        for name, sections in reports.items():
            suffix = f" (cluster {name})" if len(reports) > 1 or name not in names else ""
            found |= {title + suffix: text for title, text in sections.items()}
        if unread:
            found["other running clusters"] = (
                f"A report reads at most {MAX_RUNNING} clusters. It omits {', '.join(unread)}."
            )
        return found

    def _has_own_reporter(self, cluster: Cluster) -> bool:
        """Return whether the current test's virtual time has its own rules for this report."""
        virtual = None if self._run.test is None else self._run.test.virtual
        return virtual is not None and (virtual.is_searched or virtual.cluster is cluster)

    def _of(self, item: pytest.Item) -> list[Cluster]:
        """Return the running clusters that a test's fixtures, or no fixture, have started."""
        # The request also knows the fixtures of ``getfixturevalue``, until the teardown has ended.
        source = getattr(item, "_request", None) or item
        names = {None, *getattr(source, "fixturenames", ())}
        return [cluster for cluster, each in [*self._running.items()] if each.fixture in names]
