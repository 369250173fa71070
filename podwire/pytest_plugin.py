"""The pytest plugin: fixtures that provide clusters; see docs/testing.md.

pytest loads this module in every run where Podwire is installed.  It therefore imports Podwire
lazily, and needs only pytest 6.2.5 and pluggy 0.13, the oldest that run on Python 3.11.

PYTEST_DONT_REWRITE: without this marker, a second ``pytest.main`` in one process warns about it.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import sys
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.assertion_rewriting import exempt_own_modules

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping, Sequence

    from podwire import Cluster
    from podwire.testing.cluster_pool import ClusterPool
    from podwire.testing.plugin.cluster_watch import ClusterWatch
    from podwire.testing.plugin.marker import Settings
    from podwire.testing.plugin.real_run import RealRun
    from podwire.testing.plugin.real_search import RealTest
    from podwire.testing.plugin.virtual import VirtualTest
    from podwire.testing.shared_cleanup import Snapshot

MARKER: Final = (
    "podwire(nodes=…, network=…, …): configure this test's podwire_cluster with the arguments "
    "of podwire.Cluster; seed=… sets the random seed, explore=… searches that many seeds, and "
    "replay=… checks that the failure of a replay file is gone; time_limit=… limits the seconds "
    "of a run, and concurrency=… the number of concurrent runs in real time; start_date=… sets "
    "the date at which virtual time starts"
)
# The sections of pytest's summary, by the property of a test's report that has their lines.
_SUMMARIES: Final = {
    "podwire_replay": "podwire: replay",
    "podwire_explore": "podwire: fault search",
}
# What gives a test a cluster.
_FIXTURES: Final = frozenset(("podwire_cluster", "podwire_shared", "podwire_session"))
# The markers of tests that a plugin runs on asyncio, and the module of that plugin.
_FRAMEWORKS: Final = {"asyncio": "pytest_asyncio.plugin", "anyio": "anyio.pytest_plugin"}


class _State:
    """What the plugin records about one test, or about the whole run."""

    cluster: Cluster | None = None
    failed = False
    # The report that pytest has not received yet, by title.
    sections: Mapping[str, str] = {}
    packets: Sequence[object] = ()
    next_item: pytest.Item | None = None
    pool: ClusterPool | None = None
    virtual: VirtualTest | None = None
    # A test in real time with ``explore`` or ``replay``.
    real: RealTest | None = None
    has_own_cluster = False
    # The definitions of the fixtures with a wider scope than a test that have been set up.
    wider_fixtures: frozenset[Any] = frozenset()
    has_searches = False
    watch: ClusterWatch | None = None
    # The current test, and the names of the fixtures that are being set up, the innermost last.
    item: pytest.Item | None = None
    fixtures: Sequence[str] = ()
    # The value of ``podwire_session``, and why that is not the cluster of --podwire-attach.
    session: Cluster | None = None
    mismatches: Sequence[str] = ()

    def describes(self, cluster: Cluster) -> bool:
        """See ``Progress``."""
        virtual = None if self.item is None else _state(self.item).virtual
        return virtual is not None and (virtual.is_searched or virtual.cluster is cluster)


# The runs of this process, of which a test can start another; the innermost is last.
_RUNS: Final[list[pytest.Config]] = []


def cluster_watch() -> ClusterWatch | None:
    """Return the observer to which all clusters report; None if pytest is not running."""
    if not _RUNS:
        return None
    state = _state(_RUNS[-1])
    if state.watch is None:
        from podwire.testing.plugin.cluster_watch import ClusterWatch

        state.watch = ClusterWatch(_RUNS[-1], state)
    return state.watch


def _state(owner: pytest.Item | pytest.Config) -> _State:
    """Return the owner's state.  It is an attribute, because pytest 6 has no ``stash``."""
    state: _State = vars(owner).setdefault("_podwire_state", _State())
    return state


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the ``--podwire-*`` options."""
    exempt_own_modules()  # in the first hook of a run, before a conftest.py imports them
    from podwire.pytest_options import add_options

    add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and apply the options that concern the whole run."""
    from podwire.pytest_options import apply_options

    config.addinivalue_line("markers", MARKER)
    apply_options(config)
    _RUNS.append(config)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Note whether any test is a search, and select the test of ``--podwire-replay``."""
    markers = (marker for item in items for marker in item.iter_markers("podwire"))
    _state(config).has_searches = any("explore" in marker.kwargs for marker in markers)
    if config.getoption("--podwire-replay") is not None:
        from podwire.testing.plugin.replay import select

        select(config, items)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_logreport(report: Any) -> None:
    """In xdist's controller, save the replay file of a worker, which may have another disk."""
    if hasattr(report, "podwire_replay_file") and hasattr(report, "node"):
        from podwire.testing.plugin.replay import receive

        receive(report.node.config, report)


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Show what each replay and each search tried, unless its failure report does."""
    stats = terminalreporter.stats
    reports = [each for key in ("passed", "xfailed", "xpassed") for each in stats.get(key, ())]
    reports += filter(_has_passed_unexpectedly, stats.get("failed", ()))
    for property_name, title in _SUMMARIES.items():
        lines = [
            f"{report.nodeid}: {summary}"
            for report in reports
            for name, summary in getattr(report, "user_properties", ())
            if name == property_name
        ]
        if lines:
            terminalreporter.section(title)
            terminalreporter.line("\n".join(lines))


def _has_passed_unexpectedly(report: Any) -> bool:
    """Return whether a test has failed only because of ``xfail(strict=True)``."""
    return isinstance(report.longrepr, str) and report.longrepr.startswith("[XPASS(strict)]")


def pytest_unconfigure(config: pytest.Config) -> None:
    """Wait until the last clusters have stopped."""
    if config in _RUNS:
        _RUNS.remove(config)
    if (pool := _state(config).pool) is not None:
        pool.close()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """Remember this test and the next one, and begin the period that a report covers."""
    _state(item).next_item = nextitem
    _state(item.config).item = item
    if (watch := _state(item.config).watch) is not None:
        watch.begin_test()
    _reinstate_hooks()


def _reinstate_hooks() -> None:
    """Keep served code in its pods if a plugin has reset attributes, as pytest-socket does."""
    if replacements := sys.modules.get("podwire.testing.patches.replacements"):
        replacements.reinstate()


def _settings_of(item: pytest.Item) -> Settings:
    """Return the merged markers of a test; raise pytest.UsageError."""
    from podwire.testing.plugin.marker import settings_of

    return settings_of(item)


# Runs after pytest's check for skip markers, which is tryfirst, and before it sets fixtures up.
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Validate the markers of a test, and prepare it for virtual time or a search in real time."""
    if item.get_closest_marker("podwire") is None:
        return
    if _run_of(item) is not None:
        item.setup()  # pytest skips this, because it has happened before the fork
        return
    from podwire.testing.plugin.marker import check_shared

    settings = _settings_of(item)
    check_shared(item, settings)
    if _attaches(item.config):
        from podwire.testing.plugin.attach_option import note_own_cluster

        note_own_cluster(item, settings)
    if settings.is_virtual:
        from podwire.testing.plugin.virtual import VirtualTest

        _state(item).virtual = VirtualTest.of(item, settings)
    elif settings.is_repeated and isinstance(item, pytest.Function):
        from podwire.emulator.base.real_time import require_linux

        require_linux("a fault search in real time")  # the next module imports only there
        from podwire.testing.plugin.real_search import RealTest, runs_once

        if not runs_once(item.config):
            real = _state(item).real = RealTest(item, settings, lambda: _detached(item.config))
            real.take_over()


def _run_of(item: pytest.Item) -> RealRun | None:
    """Return the run of a search in real time, if this process is its fork."""
    real = _state(item).real
    return None if real is None else real.run


@contextlib.contextmanager
def _detached(config: pytest.Config) -> Generator[None]:
    """In a fork, leave the loops and clusters of pytest alone, and wait for its own to stop."""
    from podwire.testing.plugin.real_run import forget_shared_loops

    forget_shared_loops(_state(config).wider_fixtures)
    _state(config).pool = _state(config).watch = None
    yield
    _pool(config).close()


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_fixture_setup(fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None]:
    """Defer the fixtures that must run on the simulated event loop."""
    virtual = _state(request.node).virtual if fixturedef.scope == "function" else None
    if fixturedef.scope != "function":
        _state(request.config).wider_fixtures |= {fixturedef}
    _observe_teardown(request)
    with contextlib.ExitStack() as stack:
        if virtual is not None:
            stack.enter_context(virtual.fixtures.intercept(fixturedef, request))
        if _state(request.config).has_searches:
            from podwire.testing.plugin.fixture_labels import recording

            stack.enter_context(recording(fixturedef))
        stack.enter_context(_setting_up(fixturedef, request))
        yield
    if fixturedef.argname == "event_loop" and _uses_cluster(request.node):
        request.addfinalizer(functools.partial(_drain_loop, fixturedef.cached_result))


@contextlib.contextmanager
def _setting_up(fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None]:
    """Attribute to a fixture the clusters, served code and faults that begin in the block."""
    state = _state(request.config)
    earlier = () if state.watch is None else state.watch.active_spans()
    outer, state.fixtures = state.fixtures, (*state.fixtures, fixturedef.argname)
    try:
        yield
    finally:
        state.fixtures = outer
    if state.watch is not None:
        state.watch.end_fixture_setup(fixturedef, request, earlier)


def _uses_cluster(node: object) -> bool:
    return not _FIXTURES.isdisjoint(getattr(node, "fixturenames", ()))


def _drain_loop(result: Any) -> None:
    """End a loop's tasks and connections, which pytest-asyncio before 1.0 can leave open."""
    import asyncio

    loop = result and result[0]
    if isinstance(loop, asyncio.AbstractEventLoop) and not loop.is_closed():
        if tasks := [task for task in asyncio.all_tasks(loop) if task.cancel()]:
            loop.run_until_complete(asyncio.wait(tasks))
        loop.run_until_complete(loop.shutdown_asyncgens())


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Reject a marker that had no effect.  Until now, the test could still request a cluster."""
    item.addfinalizer(_reinstate_hooks)  # after other plugins' teardown, and before the fixtures'
    if _state(item).real is not None:
        return
    mismatches = _state(item.config).mismatches
    if mismatches and "podwire_session" in getattr(item, "fixturenames", ()):
        from podwire.testing.plugin.attach_option import note_reasons

        note_reasons(item, mismatches)
    if item.config.getoption("--podwire-replay") is not None:
        from podwire.testing.plugin.replay import check_used

        check_used(item, _cluster_of(item))
    if item.get_closest_marker("podwire") is not None and not _state(item).has_own_cluster:
        from podwire.testing.plugin.marker import check_unused

        check_unused(item)


def _cluster_of(item: pytest.Item) -> Cluster | None:
    state = _state(item)
    return state.cluster if state.virtual is None else state.virtual.cluster


def _assign(request: pytest.FixtureRequest, cluster: Cluster) -> None:
    """Make a cluster in real time the test's, with the test's seed for ``chaos()``."""
    from podwire.testing.plugin.replay import plan_for

    _state(request.node).cluster = cluster
    run, clients = _run_of(request.node), cluster._chaos.client_pods
    cluster._chaos = run.plan if run else plan_for(request.config, _settings_of(request.node))
    cluster._chaos.client_pods = clients  # a wider fixture's sessions stay open


def _next_settings(request: pytest.FixtureRequest) -> dict[str, Any] | None:
    """Those of the next test's cluster, if it is certain to need a new one in real time."""
    item = _state(request.node).next_item
    if "podwire_cluster" not in getattr(item, "fixturenames", ()) or _attaches(request.config):
        return None
    assert item is not None
    try:
        settings = _settings_of(item)
    except pytest.UsageError:
        return None  # that test reports it
    if settings.is_virtual or settings.is_repeated or item.get_closest_marker("skip") is not None:
        return None
    return settings.cluster


@pytest.fixture
def podwire_cluster(request: pytest.FixtureRequest) -> Generator[Cluster]:
    """Provide a new, running ``Cluster`` for one test, and remove it afterwards.

    ``@pytest.mark.podwire(...)`` configures it with the arguments of ``Cluster``, and also takes
    ``seed``.  With ``time="virtual"``, the test must be ``async def``.  With ``explore`` or
    ``replay``, each run of the test has a new cluster.  With ``--podwire-attach``, this fixture and
    ``podwire_shared`` attach to that cluster instead, if it satisfies the arguments.  If its nodes
    have other names than the default ones, a test does not attach if its strings, or those of its
    file's helpers, name only nodes such as ``node-0``.

    Markers of the module, class, test and parameter are merged, and the most specific one takes
    precedence.  Mappings in place of a cluster file are merged field by field.  The fixtures also
    work with pytest-asyncio 0.19 and newer, anyio and pytest-xdist.

    While a test runs, the plugin starts the next cluster and stops the previous one.  Clusters have
    separate names, tokens and keys, but those of one process and ``PODWIRE_HOME`` share a
    certificate authority.  If pytest is killed, the cluster removes itself within seconds.  If the
    cluster is killed too, the next run removes its files.
    """
    settings, state = _settings_of(request.node), _state(request.node)
    state.has_own_cluster = True
    if settings.is_virtual:
        from podwire import Cluster
        from podwire.testing.plugin.virtual import not_async

        if state.virtual is None:
            raise not_async()
        state.virtual.cluster = Cluster(**settings.cluster)
        yield state.virtual.cluster  # the test's own loop starts it
        return
    with _attached(request, settings.cluster, unless=settings.is_repeated) as cluster:
        if cluster is not None:
            yield cluster
            return
    yield from _running(request, settings.cluster)


@pytest.hookimpl(hookwrapper=True, trylast=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None]:
    """Run a test in virtual time, or an async test with a cluster that no other plugin would run.

    The other plugins see a synchronous function, which they leave to pytest.
    """
    test = pyfuncitem.obj
    if (virtual := _state(pyfuncitem).virtual) is not None:
        pyfuncitem.obj = lambda **_: virtual.call()
    elif _needs_event_loop(pyfuncitem):
        import asyncio

        from podwire.testing.plugin.debugging import traced

        function, config = _untraced(pyfuncitem), pyfuncitem.config
        pyfuncitem.obj = lambda **fixtures: asyncio.run(traced(config, function(**fixtures)))
    try:
        with _seeded(pyfuncitem), _watched(pyfuncitem):
            yield
    finally:
        if pyfuncitem.obj is not test:
            pyfuncitem.obj = test


def _watched(item: pytest.Function) -> contextlib.AbstractContextManager[None]:
    """Watch the clusters of a test's fixtures during its call."""
    if (watch := _state(item.config).watch) is None:
        return contextlib.nullcontext()
    return watch.calling(item)


def _untraced(item: pytest.Function) -> Any:
    """Return a test's function without the synchronous wrapper of ``--trace``."""
    if item.config.getoption("trace", False):
        return getattr(item.obj, "__wrapped__", item.obj)
    return item.obj


def _needs_event_loop(item: pytest.Function) -> bool:
    """pytest-asyncio skips tests without a marker, unless its mode is ``auto``."""
    if not _uses_cluster(item):
        return False
    plugins = [getattr(each, "__name__", "") for each in item.config.pluginmanager.get_plugins()]
    return (
        inspect.iscoroutinefunction(_untraced(item))
        and "anyio_backend" not in item.fixturenames
        and not item.get_closest_marker("trio")
        and not any(
            item.get_closest_marker(marker) and module in plugins
            for marker, module in _FRAMEWORKS.items()
        )
    )


def _seeded(item: pytest.Item) -> contextlib.AbstractContextManager[None]:
    """Seed ``random`` for a test whose marker has a seed, also in real time."""
    has_seed = item.get_closest_marker("podwire") and "seed" in _settings_of(item).options
    if not has_seed or _run_of(item) is not None:  # each run of a search has its own seed
        return contextlib.nullcontext()
    from podwire.testing.simulation.entropy import seeded_random

    return seeded_random(_settings_of(item).seed)


@pytest.fixture(scope="session")
def podwire_settings() -> dict[str, Any]:
    """Return the ``Cluster`` arguments for ``podwire_shared`` and ``podwire_session``.

    The default is an empty dictionary.  Override this session-scoped fixture in ``conftest.py`` to
    configure the shared cluster.
    """
    return {}


@pytest.fixture(scope="session")
def _podwire_for_all(
    pytestconfig: pytest.Config, podwire_settings: dict[str, Any]
) -> Generator[Callable[[], tuple[Cluster, Snapshot]]]:
    """Provide a function that returns the shared cluster, which attached tests may never need."""
    import asyncio

    from podwire import Cluster
    from podwire.testing.plugin.marker import check_names
    from podwire.testing.shared_cleanup import Snapshot

    check_names("podwire_settings", podwire_settings)
    with contextlib.ExitStack() as stack:

        @functools.cache
        def started() -> tuple[Cluster, Snapshot]:
            cluster = Cluster(**podwire_settings).start()
            stack.callback(cluster.stop)
            return cluster, asyncio.run(Snapshot.take(cluster))

        if not _attaches(pytestconfig):
            started()
        yield started


@pytest.fixture(scope="session")
def podwire_session(
    pytestconfig: pytest.Config,
    podwire_settings: dict[str, Any],
    _podwire_for_all: Callable[[], tuple[Cluster, Snapshot]],
) -> Generator[Cluster]:
    """Provide the cluster of ``podwire_shared`` to fixtures of class, module or session scope.

    Such a fixture can start a server for many tests.  Its objects and faults stay until it removes
    them.  Tests should request ``podwire_shared``, which undoes only their own changes, and waits
    until the fixtures' programs have recovered.

    Code from ``serve`` runs only while its event loop does.  A synchronous fixture with
    ``SyncCluster(cluster=podwire_session)`` suits all tests; after an async fixture, the tests must
    run on its loop.  Virtual time, ``explore`` and ``replay`` need ``podwire_cluster``.

    Each worker of pytest-xdist has its own cluster.  With ``--podwire-attach``, this fixture stays
    attached for the whole session, and all workers use that one cluster.
    """
    state = _state(pytestconfig)
    with contextlib.ExitStack() as stack:
        cluster = None
        if _attaches(pytestconfig):
            from podwire.testing.plugin.attach_option import attachment

            attaching = attachment(pytestconfig, podwire_settings)
            cluster, state.mismatches = stack.enter_context(attaching)
        if cluster is None or state.mismatches:
            stack.close()
            cluster, _ = _podwire_for_all()
        state.session = cluster
        yield cluster
        state.session = None


@pytest.fixture
def podwire_shared(
    request: pytest.FixtureRequest, _podwire_for_all: Callable[[], tuple[Cluster, Snapshot]]
) -> Generator[Cluster]:
    """Provide the running ``Cluster`` that all tests of one pytest worker share.

    After each test, the fixture heals the test's faults, deletes the objects that it created, and
    restores those that it changed or deleted.  ``podwire_settings`` configures the cluster, and
    fixtures with a wider scope get it from ``podwire_session``.
    Teardown raises ``PodwireError`` if that takes more than 30 seconds.

    Finalizers do not prevent the cleanup.  Added nodes are removed.  Removed nodes return at the
    end of ``nodes`` with their names, addresses and racks, but without other settings.  A Node gets
    back its labels, taints, schedulability and users' annotations.  Files, Events and the status of
    objects are not restored, and a program sees a restored ConfigMap only when it reloads it.
    """
    from podwire.testing.shared_cleanup.programs import recovering

    wider = _state(request.config).session
    with contextlib.nullcontext() if wider is None else recovering(wider):
        yield from _shared(request, _podwire_for_all)


def _shared(
    request: pytest.FixtureRequest, started: Callable[[], tuple[Cluster, Snapshot]]
) -> Generator[Cluster]:
    """Provide the attached cluster or the ``started`` one, and undo the test's changes."""
    import asyncio

    with _attached(request, request.getfixturevalue("podwire_settings")) as cluster:
        if cluster is not None:
            wider = _state(request.config).session
            if wider is not None and wider.name == cluster.name:
                cluster._share_programs(wider)
            yield cluster
            return
    cluster, snapshot = started()
    asyncio.run(snapshot.update(cluster.name))
    _assign(request, cluster)
    with _recorded(request, cluster, shared=True):
        yield cluster
    if asyncio.run(snapshot.restore(cluster.name)):
        asyncio.run(cluster.topology())  # updates cluster.nodes


def _attaches(config: pytest.Config) -> bool:
    return config.getoption("--podwire-attach") is not None


@contextlib.contextmanager
def _attached(
    request: pytest.FixtureRequest, wanted: Mapping[str, Any], *, unless: bool = False
) -> Generator[Cluster | None]:
    """Provide the cluster of ``--podwire-attach``; None if there is none that suits the test."""
    if unless or not _attaches(request.config):
        yield None
        return
    from podwire.testing.plugin.attach_option import attached

    with attached(request.node, wanted, _state(request.node).cluster) as cluster:
        if cluster is None:
            yield None
            return
        _assign(request, cluster)
        with _recorded(request, cluster, shared=True):
            yield cluster


def _pool(config: pytest.Config) -> ClusterPool:
    """Where the clusters of ``podwire_cluster`` come from."""
    from podwire.testing import cluster_pool

    state = _state(config)
    if state.pool is None:
        state.pool = cluster_pool.ClusterPool()
    return state.pool


def _running(request: pytest.FixtureRequest, settings: dict[str, Any]) -> Generator[Cluster]:
    pool = _pool(request.config)
    if (run := _run_of(request.node)) is None:
        outlive = bool(request.config.getoption("--podwire-keep"))
        following = _next_settings(request)
    else:
        outlive, following = False, None
        settings = {"name": run.cluster_name} | settings
    cluster = pool.take(settings, outlive=outlive, others_follow=following is not None)
    _assign(request, cluster)
    if not outlive and following is not None:
        pool.prepare(following)
    try:
        with _recorded(request, cluster):
            yield cluster
    finally:
        if not _is_kept(request):
            pool.give_back(cluster)
        elif (watch := _state(request.config).watch) is not None:
            watch.on_stopping(cluster)  # it does not concern later tests


@contextlib.contextmanager
def _recorded(
    request: pytest.FixtureRequest, cluster: Cluster, *, shared: bool = False
) -> Generator[None]:
    from podwire.testing.report import mark_start

    mark_start(cluster, shared=shared)
    folder = request.config.getoption("--podwire-capture")
    if not folder or _run_of(request.node) is not None:  # runs would share the files
        yield
        return
    from podwire.testing.node_captures import record

    with record(cluster, folder, request.node.nodeid) as files:
        _state(request.node).packets = files
        yield
    if not _state(request.node).failed:
        for file in files:
            file.unlink(missing_ok=True)


def _is_kept(request: pytest.FixtureRequest) -> bool:
    return _state(request.node).failed and _keeps_clusters(request.node)


def _keeps_clusters(item: pytest.Item) -> bool:
    return bool(item.config.getoption("--podwire-keep")) and _run_of(item) is None


# pluggy before 1.1 has only this style of wrapper.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: Any) -> Generator[None, Any, None]:
    """Add the state of the cluster to the report of a failed test."""
    outcome = yield
    state = _state(item)
    if outcome.excinfo is not None:
        return
    report = outcome.get_result()
    test, watch = state.virtual or state.real, _state(item.config).watch
    if report.when == "setup" and test and watch and not _uses_cluster(item):
        watch.warn_of_real_time(item)
    is_fork = _run_of(item) is not None  # only the pytest process writes a replay file
    has_failed = report.failed and report.when == "call" and not _has_passed_unexpectedly(report)
    if has_failed and (state.cluster or test) and not is_fork:
        from podwire.testing.plugin.replay import add_section

        if state.real is not None:
            state.real.show_failed_run(report)
        error = None if call.excinfo is None else call.excinfo.value
        add_section(item, report, error, state.cluster, test)
    if state.virtual is not None and has_failed:
        sections = state.virtual.sections.items()
        report.sections += [(f"podwire: {title}", text) for title, text in sections]
    if report.failed:
        report.sections += _fixture_advice(item, call)
        _describe(item, has_ended=report.when == "teardown")
        report.sections += [(f"podwire: {title}", text) for title, text in state.sections.items()]
        state.sections = {}
    if report.when == "teardown":
        if watch is not None:
            watch.end_test(item, state.cluster)
        _state(item.config).item = None
        # pytest keeps every item until the run ends, which would keep its cluster in memory.
        if state.real is not None:
            state.real.release()
        state.cluster = state.virtual = state.real = None


def _fixture_advice(item: pytest.Item, call: Any) -> list[tuple[str, str]]:
    """Return a section with the remedy if pytest has rejected a fixture that uses a cluster."""
    if call.excinfo is None or not isinstance(call.excinfo.value, pytest.fail.Exception):
        return []
    message = str(call.excinfo.value)
    if not _uses_cluster(item) and not any(name in message for name in _FIXTURES):
        return []
    from podwire.testing.plugin.fixture_advice import TITLE, advice_for

    advice = advice_for(message)
    return [] if advice is None else [(f"podwire: {TITLE}", advice)]


def _observe_teardown(request: Any) -> None:
    """Describe the cluster when the teardown of a fixture fails: pytest reports that too late."""
    item = request.node
    if _uses_cluster(item):
        from podwire.testing.patches.installer import assign

        add = request.addfinalizer
        assign(
            "pytest.FixtureRequest: addfinalizer",
            request,
            lambda finalizer: add(functools.partial(_finalize, item, finalizer)),
        )


def _finalize(item: pytest.Item, finalizer: Callable[[], object]) -> None:
    __tracebackhide__ = True
    try:
        finalizer()
    except (Exception, pytest.fail.Exception):
        _describe(item)
        raise


def _describe(item: pytest.Item, *, has_ended: bool = False) -> None:
    """Prepare the report of a test's first failure; after its teardown, without its own cluster."""
    state, watch = _state(item), _state(item.config).watch
    if watch is None or state.failed:
        return
    from podwire.testing.report import CAPTURES

    own = None if has_ended else state.cluster
    state.failed = True
    state.sections = sections = watch.describe(item, own)
    if own is None:
        return
    name = own.name
    if state.packets:
        sections[CAPTURES] = "\n".join(map(str, state.packets))
    if _keeps_clusters(item) and state.has_own_cluster:
        text = f'eval "$(podwire env --name {name})"\npodwire down --name {name}'
        sections["the cluster is still running"] = text
    elif _keeps_clusters(item):
        text = "Other tests use the shared cluster, so only podwire_cluster can be kept."
        sections["--podwire-keep has no effect"] = text
