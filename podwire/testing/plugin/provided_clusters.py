"""The clusters that the plugin's fixtures provide: new, shared or attached ones."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.private_loop import run_on_private_loop
from podwire.testing.plugin.marker import check_names, settings_of
from podwire.testing.plugin.state import run_state, state_of
from podwire.testing.plugin.terminal_summary import KEPT_PROPERTY

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping

    from podwire.testing.cluster import Cluster
    from podwire.testing.plugin.state import TestState
    from podwire.testing.shared_cleanup import Snapshot

    # Returns the cluster that all tests share, and the state to which each must restore it.
    StartShared = Callable[[], tuple[Cluster, Snapshot]]


def own_cluster(item: pytest.Item) -> Generator[Cluster]:
    """Provide ``podwire_cluster``."""
    settings, test = settings_of(item), state_of(item)
    test.has_own_cluster = True
    if settings.is_virtual:
        from podwire.testing.plugin.virtual import not_async

        if test.virtual is None:
            raise not_async()
        yield test.virtual.provide_cluster()
        return
    if not settings.is_repeated:
        with _attached(test, settings.cluster) as cluster:
            if cluster is not None:
                yield cluster
                return
    yield from _from_pool(test, settings.cluster)


def _from_pool(test: TestState, arguments: dict[str, Any]) -> Generator[Cluster]:
    """Provide a new cluster in real time, and let the pool start that of the next test."""
    run = run_state(test.item.config)
    pool, outlive = run.pool(), test.keeps_failed_cluster
    if test.forked_run is None:
        following = _next_arguments(test)
    else:
        following = None
        arguments = {"name": test.forked_run.cluster_name} | arguments
    cluster = pool.take(arguments, outlive=outlive, others_follow=following is not None)
    _assign(test, cluster)
    if not outlive and following is not None:
        pool.prepare(following)
    try:
        with _recorded(test, cluster):
            yield cluster
    finally:
        if not (test.has_failed and outlive):
            pool.give_back(cluster)
        else:
            test.item.user_properties.append((KEPT_PROPERTY, f"podwire down --name {cluster.name}"))
            run.observer().on_stopping(cluster)  # it does not concern later tests


def _next_arguments(test: TestState) -> dict[str, Any] | None:
    """Return those of the next test's cluster, if it is certain to need a new one in real time."""
    item = run_state(test.item.config).next_item
    if item is None or run_state(item.config).attaches:
        return None
    if "podwire_cluster" not in getattr(item, "fixturenames", ()):
        return None
    try:
        settings = settings_of(item)
    except pytest.UsageError:
        return None  # that test reports it
    if settings.is_virtual or settings.is_repeated or item.get_closest_marker("skip") is not None:
        return None
    return settings.cluster


def shared_starter(config: pytest.Config, arguments: dict[str, Any]) -> Generator[StartShared]:
    """Provide a function that returns the shared cluster, which attached tests may never need."""
    from podwire import Cluster
    from podwire.testing.shared_cleanup import Snapshot

    check_names("podwire_settings", arguments)
    with contextlib.ExitStack() as stack:

        @functools.cache
        def started() -> tuple[Cluster, Snapshot]:
            cluster = Cluster(**arguments).start()
            stack.callback(cluster.stop)
            return cluster, run_on_private_loop(Snapshot.take(cluster))

        if not run_state(config).attaches:
            started()
        yield started


def session_cluster(
    config: pytest.Config, arguments: dict[str, Any], started: StartShared
) -> Generator[Cluster]:
    """Provide ``podwire_session``: the attached cluster if it has the ``arguments``."""
    run = run_state(config)
    with contextlib.ExitStack() as stack:
        cluster = None
        if run.attaches:
            from podwire.testing.plugin.attach_option import attachment

            cluster, run.session_mismatches = stack.enter_context(attachment(config, arguments))
        if cluster is None or run.session_mismatches:
            stack.close()
            cluster, _ = started()
        run.session_cluster = cluster
        yield cluster
        run.session_cluster = None


def shared_cluster(request: pytest.FixtureRequest, started: StartShared) -> Generator[Cluster]:
    """Provide ``podwire_shared``, and then wait for the programs of wider fixtures to recover."""
    from podwire.testing.shared_cleanup.programs import recovering

    wider = run_state(request.config).session_cluster
    with contextlib.nullcontext() if wider is None else recovering(wider):
        arguments = request.getfixturevalue("podwire_settings")
        yield from _restored(state_of(request.node), arguments, started)


def _restored(
    test: TestState, arguments: dict[str, Any], started: StartShared
) -> Generator[Cluster]:
    """Provide the attached cluster or the ``started`` one, and undo the test's changes."""
    with _attached(test, arguments) as cluster:
        if cluster is not None:
            wider = run_state(test.item.config).session_cluster
            if wider is not None and wider.name == cluster.name:
                cluster._share_programs(wider)
            yield cluster
            return
    cluster, snapshot = started()
    run_on_private_loop(snapshot.update(cluster.name))
    _assign(test, cluster)
    with _recorded(test, cluster, shared=True):
        yield cluster
    if run_on_private_loop(snapshot.restore(cluster.name)):
        run_on_private_loop(cluster.topology())  # updates cluster.nodes
    cluster._supervision.raise_cancelled()


@contextlib.contextmanager
def _attached(test: TestState, wanted: Mapping[str, Any]) -> Generator[Cluster | None]:
    """Provide the cluster of ``--podwire-attach``; None if there is none that suits the test."""
    if not run_state(test.item.config).attaches:
        yield None
        return
    from podwire.testing.plugin.attach_option import attached

    with attached(test.item, wanted, test.cluster) as cluster:
        if cluster is None:
            yield None
            return
        _assign(test, cluster)
        with _recorded(test, cluster, shared=True):
            yield cluster


def _assign(test: TestState, cluster: Cluster) -> None:
    """Make a cluster in real time the test's, with the test's seed for ``chaos()``."""
    from podwire.testing.plugin.replay import plan_for

    item, fork = test.item, test.forked_run
    plan = plan_for(item.config, settings_of(item)) if fork is None else fork.plan
    plan.on_schedule = run_state(item.config).note_schedule
    plan.client_pods = cluster._chaos.client_pods  # a wider fixture's sessions stay open
    cluster._chaos = plan
    test.cluster = cluster


@contextlib.contextmanager
def _recorded(test: TestState, cluster: Cluster, *, shared: bool = False) -> Generator[None]:
    """Begin the period of the test's report, and capture packets for ``--podwire-capture``."""
    from podwire.testing.report import mark_start

    mark_start(cluster, shared=shared)
    folder = test.item.config.getoption("--podwire-capture")
    if not folder or test.forked_run is not None:  # runs would share the files
        yield
        return
    from podwire.testing.node_captures import record

    with record(cluster, folder, test.item.nodeid) as files:
        test.capture_files = files
        yield
    if not test.has_failed:
        for file in files:
            file.unlink(missing_ok=True)
