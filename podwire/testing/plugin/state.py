"""What the plugin remembers between its hooks: one object for pytest's run, and one for each test.

The ``RunState`` is in the stash of pytest's config, and a ``TestState`` in that of its item.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from podwire.testing.cluster import Cluster
    from podwire.testing.cluster_pool import ClusterPool
    from podwire.testing.plugin.cluster_watch import ClusterWatch
    from podwire.testing.plugin.forked_run import ForkedRun
    from podwire.testing.plugin.real_search import RealTest
    from podwire.testing.plugin.virtual import VirtualTest
    from podwire.testing.search.replay_file import Replay

# The fixtures that give a test a cluster.
CLUSTER_FIXTURES: Final = frozenset(("podwire_cluster", "podwire_shared", "podwire_session"))
_TEST_STATE: Final[pytest.StashKey[TestState]] = pytest.StashKey()
_RUN_STATE: Final[pytest.StashKey[RunState]] = pytest.StashKey()


class TestState:
    """One attempt of a test, from its setup to its teardown; a rerun has a new one."""

    def __init__(self, item: pytest.Item) -> None:
        self.item = item

        # What runs the test instead of pytest.  At most one is set: ``virtual`` in virtual time,
        # and ``real`` for ``explore`` or ``replay`` in real time.
        self.virtual: VirtualTest | None = None
        self.real: RealTest | None = None
        # The run of a search or a replay, if this process is its fork.
        self.forked_run: ForkedRun | None = None
        # The definitions of the function-scoped fixtures that have been set up.
        self.function_fixtures: set[Any] = set()

        # The cluster in real time that a fixture has provided; ``virtual`` has its own.
        self.cluster: Cluster | None = None
        # Whether the test has requested ``podwire_cluster``, which its marker configures.
        self.has_own_cluster = False
        # The values of ``time`` of the clusters that have started during the test.
        self.started_clocks: set[str] = set()
        # The files of ``--podwire-capture``, which are kept only if the test fails.
        self.capture_files: Sequence[Path] = ()
        # The replay files that the test has passed to ``schedule()``, by their paths.
        self.scheduled: dict[str, Replay] = {}

        # Whether a phase has failed, and the clusters have been described for it.
        self.has_failed = False
        # That description by title, until a report of pytest has taken it.
        self.pending_sections: dict[str, str] = {}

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
        """Detach this state from its item, which pytest keeps until its run ends."""
        if self.real or self.virtual:
            from podwire.testing.plugin.fixture_scopes import hand_back

            hand_back(self.item)
        del self.item.stash[_TEST_STATE]


class RunState:
    """One run of pytest in one process; each worker of xdist has its own."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        # Whether any collected test has ``explore``.  Only then are the labels of fixtures needed.
        self.has_searches = False

        # The test that is running; None between tests.
        self.test: TestState | None = None
        # The test that follows, whose cluster can start while this one runs.
        self.next_item: pytest.Item | None = None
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

    @property
    def base_directory(self) -> str | None:
        """The parent of all ``tmp_path`` directories, if ``--basetemp`` has chosen it."""
        given = self._config.getoption("basetemp", None)
        return None if given is None else str(self._config.invocation_params.dir / given)

    def begin_test(self, item: pytest.Item) -> None:
        """Make a test the current one, and begin the period that its report covers."""
        self.test = state_of(item)
        if self.watch is not None:
            self.watch.begin_test()

    def end_test(self, test: TestState) -> None:
        """Release a test after its teardown."""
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
    if _TEST_STATE not in item.stash:
        item.stash[_TEST_STATE] = TestState(item)
    return item.stash[_TEST_STATE]


def run_state(config: pytest.Config) -> RunState:
    """Return the state of pytest's run, which the first call creates."""
    if _RUN_STATE not in config.stash:
        config.stash[_RUN_STATE] = RunState(config)
    return config.stash[_RUN_STATE]


def uses_cluster(node: object) -> bool:
    """Return whether a node of pytest is a test that requests one of ``CLUSTER_FIXTURES``.

    The user may replace those of a cluster, but ``podwire_session`` is also a name for a client.
    """
    names = CLUSTER_FIXTURES.intersection(getattr(node, "fixturenames", ()))
    return any(name != "podwire_session" or requests_fixture(node, name) for name in names)


def requests_fixture(item: Any, name: str) -> bool:
    """Return whether a test requests a fixture of the plugin, and not the user's of that name."""
    info = getattr(item, "_fixtureinfo", None)
    if info is None or name not in item.fixturenames:
        return False
    for definition in reversed(info.name2fixturedefs.get(name, ())):
        if definition.func.__module__ == "podwire.pytest_plugin":
            return True
        if name not in definition.argnames:  # it does not extend the one that it overrides
            break
    return False
