"""What the plugin remembers between its hooks: one object for pytest's run, and one for each test.

pytest's config owns the ``RunState``, and an item owns its ``TestState``.  Both are attributes of
their owners, because pytest 6 has no ``stash``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    import pytest

    from podwire.testing.cluster import Cluster
    from podwire.testing.cluster_pool import ClusterPool
    from podwire.testing.plugin.cluster_watch import ClusterWatch
    from podwire.testing.plugin.real_run import RealRun
    from podwire.testing.plugin.real_search import RealTest
    from podwire.testing.plugin.virtual import VirtualTest
    from podwire.testing.search.replay_file import Replay

# The fixtures that give a test a cluster.
CLUSTER_FIXTURES: Final = frozenset(("podwire_cluster", "podwire_shared", "podwire_session"))
_ATTRIBUTE: Final = "_podwire_state"


class TestState:
    """One test, from its setup to its teardown."""

    def __init__(self, item: pytest.Item) -> None:
        self.item = item
        # The test that follows, whose cluster can start while this one runs.
        self.next_item: pytest.Item | None = None

        # What runs the test instead of pytest.  At most one is set: ``virtual`` in virtual time,
        # and ``real`` for ``explore`` or ``replay`` in real time.
        self.virtual: VirtualTest | None = None
        self.real: RealTest | None = None

        # The cluster in real time that a fixture has provided; ``virtual`` has its own.
        self.cluster: Cluster | None = None
        # Whether the test has requested ``podwire_cluster``, which its marker configures.
        self.has_own_cluster = False
        # The files of ``--podwire-capture``, which are kept only if the test fails.
        self.capture_files: Sequence[Path] = ()
        # The replay files that the test has passed to ``schedule()``, by their paths.
        self.scheduled: dict[str, Replay] = {}

        # Whether a phase has failed, and the clusters have been described for it.
        self.has_failed = False
        # That description by title, until a report of pytest has taken it.
        self.pending_sections: dict[str, str] = {}

    @property
    def forked_run(self) -> RealRun | None:
        """The run of a search in real time, if this process is its fork."""
        return None if self.real is None else self.real.run

    @property
    def keeps_failed_cluster(self) -> bool:
        """Whether ``--podwire-keep`` applies.  The cluster of a fork is always removed."""
        return bool(self.item.config.getoption("--podwire-keep")) and self.forked_run is None

    def note_schedule(self, source: str) -> None:
        """Remember an argument of ``schedule()`` if it names a replay file."""
        from podwire.testing.search.replay_file import read_if_replay

        if source not in self.scheduled and (replay := read_if_replay(source)) is not None:
            self.scheduled[source] = replay

    def release(self) -> None:
        """Let go of the cluster, because pytest keeps every item until its run ends."""
        if self.real is not None:
            self.real.release()
        self.cluster = self.virtual = self.real = None
        self.scheduled = {}


class RunState:
    """One run of pytest in one process; each worker of xdist has its own."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        # Whether any collected test has ``explore``.  Only then are the labels of fixtures needed.
        self.has_searches = False

        # The test that is running; None between tests.
        self.test: TestState | None = None
        # The names of the fixtures that are being set up, the innermost last.
        self.fixtures_in_setup: tuple[str, ...] = ()
        # The definitions of the fixtures with a wider scope than a test that have been set up.
        self.wider_fixtures: set[Any] = set()

        # The observer of all clusters.  It is None until the first one starts.
        self.watch: ClusterWatch | None = None
        # The source of the clusters of ``podwire_cluster``.  It is None until a test needs one.
        self._pool: ClusterPool | None = None
        # The value of ``podwire_session``, and why that is not the cluster of --podwire-attach.
        self.session_cluster: Cluster | None = None
        self.session_mismatches: Sequence[str] = ()

    @property
    def attaches(self) -> bool:
        """Whether ``--podwire-attach`` names a running cluster for the tests."""
        return self._config.getoption("--podwire-attach") is not None

    def begin_test(self, item: pytest.Item, next_item: pytest.Item | None) -> None:
        """Make a test the current one, and begin the period that its report covers."""
        self.test = state_of(item)
        self.test.next_item = next_item
        if self.watch is not None:
            self.watch.begin_test()

    def end_test(self, test: TestState) -> None:
        """Warn of the faults that a test has left after its teardown, and release it."""
        if self.watch is not None:
            self.watch.end_test(test.item, test.cluster)
        self.test = None
        test.release()

    def note_schedule(self, source: str) -> None:
        """Attribute a call of ``schedule()`` to the current test; a cluster may serve many."""
        if self.test is not None:
            self.test.note_schedule(source)

    def observer(self) -> ClusterWatch:
        """Return ``watch``, which the first call creates."""
        if self.watch is None:
            from podwire.testing.plugin.cluster_watch import ClusterWatch

            self.watch = ClusterWatch(self._config, self)
        return self.watch

    def pool(self) -> ClusterPool:
        """Return the pool of clusters, which the first call creates."""
        if self._pool is None:
            from podwire.testing.cluster_pool import ClusterPool

            self._pool = ClusterPool()
        return self._pool

    def forget_clusters(self) -> None:
        """In a fork, leave the clusters of the pytest process to that process."""
        self._pool = self.watch = None

    def close(self) -> None:
        """Wait until the last clusters of the pool have stopped."""
        if self._pool is not None:
            self._pool.close()


# The runs of this process, of which a test can start another; the innermost is last.
ACTIVE_RUNS: Final[list[RunState]] = []


def cluster_watch() -> ClusterWatch | None:
    """Return the observer to which all clusters report; None if pytest is not running."""
    return ACTIVE_RUNS[-1].observer() if ACTIVE_RUNS else None


def state_of(item: pytest.Item) -> TestState:
    """Return the state of a test, which the first call creates."""
    state: TestState | None = vars(item).get(_ATTRIBUTE)
    if state is None:
        state = vars(item)[_ATTRIBUTE] = TestState(item)
    return state


def run_state(config: pytest.Config) -> RunState:
    """Return the state of pytest's run, which the first call creates."""
    state: RunState | None = vars(config).get(_ATTRIBUTE)
    if state is None:
        state = vars(config)[_ATTRIBUTE] = RunState(config)
    return state


def uses_cluster(node: object) -> bool:
    """Return whether a node of pytest is a test that requests one of ``CLUSTER_FIXTURES``."""
    return not CLUSTER_FIXTURES.isdisjoint(getattr(node, "fixturenames", ()))
