"""What the plugin adds to the setup of every fixture, whether or not it uses a cluster."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.plugin.failure_report import describe_clusters
from podwire.testing.plugin.state import run_state, state_of, uses_cluster

if TYPE_CHECKING:
    from collections.abc import Callable, Generator


@contextlib.contextmanager
def setting_up(definition: Any, request: pytest.FixtureRequest) -> Generator[None]:
    """Observe the setup of a fixture, or defer it if it must run on the simulated event loop."""
    run = run_state(request.config)
    virtual = None
    if definition.scope == "function":
        test = state_of(request.node)
        test.function_fixtures.add(definition)
        virtual = test.virtual
    else:
        run.wider_fixtures.add(definition)
    if uses_cluster(request.node):
        _observe_teardown(request)
    with contextlib.ExitStack() as stack:
        if virtual is not None:
            stack.enter_context(virtual.fixtures.intercept(definition, request))
        if run.test is not None and run.test.forked_run is not None:
            stack.enter_context(run.test.forked_run.setting_up(definition, request))
        elif run.has_searches:
            from podwire.testing.plugin.fixture_labels import recording

            stack.enter_context(recording(definition))
        stack.enter_context(_attributed_to(definition, request))
        yield


@contextlib.contextmanager
def _attributed_to(definition: Any, request: pytest.FixtureRequest) -> Generator[None]:
    """Attribute to a fixture the clusters, served code and faults that begin in the block."""
    run = run_state(request.config)
    earlier = () if run.watch is None else run.watch.active_spans()
    outer = run.fixtures_in_setup
    run.fixtures_in_setup = (*outer, definition.argname)
    try:
        yield
    finally:
        run.fixtures_in_setup = outer
    if run.watch is not None:
        run.watch.end_fixture_setup(definition, request, earlier)


def _observe_teardown(request: pytest.FixtureRequest) -> None:
    """Describe the cluster when the teardown of a fixture fails: pytest reports that too late."""
    from podwire.testing.patches.installer import assign

    item, add = request.node, request.addfinalizer
    assign(
        "pytest.FixtureRequest: addfinalizer",
        request,
        lambda finalizer: add(functools.partial(_finalize, item, finalizer)),
    )


def _finalize(item: pytest.Item, finalizer: Callable[[], object]) -> None:
    __tracebackhide__ = True
    try:
        finalizer()
    except Exception, pytest.fail.Exception:
        describe_clusters(state_of(item))
        raise
