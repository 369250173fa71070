"""The pytest plugin's hooks and fixtures; see docs/testing.md.  Its logic is in testing/plugin.

pytest loads this module in every run where Podwire is installed.  It and the modules that it
imports at the top therefore import the rest of Podwire lazily, and need only pytest 8.2.

PYTEST_DONT_REWRITE: without this marker, a second ``pytest.main`` in one process warns about it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire import pytest_options
from podwire.assertion_rewriting import exempt_own_modules
from podwire.testing.plugin import failure_report, fixture_setup, phases, terminal_summary
from podwire.testing.plugin.state import ACTIVE_RUNS, run_state, state_of

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire import Cluster
    from podwire.testing.plugin.provided_clusters import StartShared

MARKER: Final = (
    "podwire(nodes=…, network=…, …): configure this test's podwire_cluster with the arguments "
    "of podwire.Cluster; seed=… sets the random seed, explore=… searches that many seeds, and "
    "replay=… checks that the failure of a replay file is gone; time_limit=… limits the seconds "
    "of a run, and concurrency=… the number of concurrent runs in real time; start_date=… sets "
    "the date at which virtual time starts"
)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the ``--podwire-*`` options."""
    exempt_own_modules()  # in the first hook of each run, before a conftest.py imports them
    pytest_options.add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and apply the options that concern the whole run."""
    config.addinivalue_line("markers", MARKER)
    pytest_options.apply_options(config)
    ACTIVE_RUNS.append(run_state(config))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Note whether any test is a search, and select the test of ``--podwire-replay``."""
    markers = (marker for item in items for marker in item.iter_markers("podwire"))
    run_state(config).has_searches = any("explore" in marker.kwargs for marker in markers)
    if config.getoption("--podwire-replay") is not None:
        from podwire.testing.plugin.replay import select

        select(config, items)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """Begin a test."""
    run = run_state(item.config)
    run.next_item = nextitem
    run.begin_test(item)
    phases.reinstate_patches()


# Runs after pytest's check for skip markers, which is tryfirst, and before it sets fixtures up.
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Prepare a test as its markers specify."""
    if (run := run_state(item.config)).test is None:  # a plugin runs the test again
        run.begin_test(item)
        terminal_summary.forget_results(item)
    if item.get_closest_marker("podwire") is not None:
        phases.set_up_marked(item)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_fixture_setup(fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None]:
    """Observe the setup of a fixture, or defer it to the simulated event loop."""
    with fixture_setup.setting_up(fixturedef, request):
        yield


@pytest.hookimpl(hookwrapper=True, trylast=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, Any]:
    """Give a test its event loop and its seed."""
    with phases.calling(pyfuncitem):
        outcome = yield
    if outcome.excinfo is not None:
        phases.reject_unused(outcome.excinfo[1])


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Conclude a call that has passed."""
    __tracebackhide__ = True
    # This finalizer runs after other plugins' teardown, and before that of the fixtures.
    item.addfinalizer(phases.reinstate_patches)
    phases.conclude_call(item)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """Conclude a teardown that has passed."""
    __tracebackhide__ = True
    phases.conclude_teardown(item)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: Any) -> Generator[None, Any]:
    """Add the state of the cluster to the report of a failure, and end a test after teardown."""
    if call.when == "teardown" and call.excinfo is not None:
        phases.reject_unused(call.excinfo.value)
    outcome = yield
    if outcome.excinfo is not None:
        return
    report, test = outcome.get_result(), state_of(item)
    if failure_report.has_failed(test, report):
        error = None if call.excinfo is None else call.excinfo.value
        failure_report.add_sections(test, report, error)
    if report.when == "teardown":
        run_state(item.config).end_test(test)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_logreport(report: Any) -> None:
    """In xdist's controller, save the replay file of a worker, which may have another disk."""
    if hasattr(report, "podwire_replay_file") and hasattr(report, "node"):
        from podwire.testing.plugin.replay import receive

        receive(report.node.config, report)


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Show what each replay and each search tried, unless its failure report does."""
    terminal_summary.show_summary(terminalreporter)


def pytest_unconfigure(config: pytest.Config) -> None:
    """Wait until the last clusters have stopped."""
    run = run_state(config)
    if run in ACTIVE_RUNS:  # it is not if ``pytest_configure`` has rejected an option
        ACTIVE_RUNS.remove(run)
    run.close()


@pytest.fixture
def podwire_cluster(request: pytest.FixtureRequest) -> Generator[Cluster]:
    """Provide a new, running ``Cluster`` for one test, and remove it afterwards.

    ``@pytest.mark.podwire(...)`` configures it with the arguments of ``Cluster``, and also takes
    ``seed``.  With ``time="virtual"``, the test must be ``async def``.  With ``explore`` or
    ``replay``, each run of the test has a new cluster.  With ``--podwire-attach``, this fixture and
    ``podwire_shared`` attach to that cluster instead, if it satisfies the arguments.  If its nodes
    lack the default names, a test gets its own cluster if it and its file's helpers use only those
    names, such as ``node-0``.

    Markers of the module, class, test and parameter are merged, and the most specific one takes
    precedence.  Mappings in place of a cluster file are merged field by field.  The fixtures also
    work with pytest-asyncio 1.0 and newer, anyio and pytest-xdist.

    While a test runs, the plugin starts the next cluster and stops the previous one.  Clusters have
    separate names, tokens and keys, but those of one process and ``PODWIRE_HOME`` share a
    certificate authority.  If pytest is killed, the cluster removes itself within seconds.  If the
    cluster is killed too, the next run removes its files.
    """
    from podwire.testing.plugin.provided_clusters import own_cluster

    yield from own_cluster(request.node)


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
) -> Generator[StartShared]:
    """Provide a function that returns the shared cluster, which attached tests may never need."""
    from podwire.testing.plugin.provided_clusters import shared_starter

    yield from shared_starter(pytestconfig, podwire_settings)


@pytest.fixture(scope="session")
def podwire_session(
    pytestconfig: pytest.Config, podwire_settings: dict[str, Any], _podwire_for_all: StartShared
) -> Generator[Cluster]:
    """Provide the cluster of ``podwire_shared`` to fixtures of class, module or session scope.

    Such a fixture can start a server for many tests.  Its objects and faults stay until it removes
    them.  Tests should request ``podwire_shared``, which undoes only their own changes, and waits
    until the fixtures' programs have recovered.

    A synchronous fixture with ``SyncCluster(cluster=podwire_session)`` suits all tests; after an
    async fixture that serves code, the tests must run on its event loop.

    Each worker of pytest-xdist has its own cluster.  With ``--podwire-attach``, this fixture stays
    attached for the whole session, and all workers use that one cluster.
    """
    from podwire.testing.plugin.provided_clusters import session_cluster

    yield from session_cluster(pytestconfig, podwire_settings, _podwire_for_all)


@pytest.fixture
def podwire_shared(
    request: pytest.FixtureRequest, _podwire_for_all: StartShared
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
    from podwire.testing.plugin.provided_clusters import shared_cluster

    yield from shared_cluster(request, _podwire_for_all)
