"""What the plugin adds to the setup and to the call of a test."""

from __future__ import annotations

import contextlib
import inspect
import sys
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.testing.plugin.state import requests_fixture, run_state, state_of, uses_cluster

if TYPE_CHECKING:
    from collections.abc import Generator

# The markers of tests that a plugin runs on asyncio, and the module of that plugin.
_FRAMEWORKS: Final = {"asyncio": "pytest_asyncio.plugin", "anyio": "anyio.pytest_plugin"}


def reinstate_patches() -> None:
    """Keep served code in its pods if a plugin has reset attributes, as pytest-socket does."""
    if replacements := sys.modules.get("podwire.testing.patches.replacements"):
        replacements.reinstate()


def reject_unused(error: BaseException | None = None) -> None:
    """Raise for the calls that lack ``with`` or ``await``, or add them to the phase's ``error``."""
    __tracebackhide__ = True
    if unawaited := sys.modules.get("podwire.testing.unawaited"):
        unawaited.reject_unused(error=error)


def set_up_marked(item: pytest.Item) -> None:
    """Validate the markers of a test, and prepare it for virtual time or a search in real time."""
    from podwire.testing.plugin.marker import check_shared, settings_of

    test = state_of(item)
    if test.forked_run is not None:
        item.setup()  # pytest skips this, because it has happened before the fork
        return
    settings = settings_of(item)
    check_shared(item, settings)
    if run_state(item.config).attaches:
        from podwire.testing.plugin.attach_option import note_own_cluster

        note_own_cluster(item, settings)
    if settings.is_virtual:
        from podwire.testing.plugin.virtual import VirtualTest

        test.virtual = VirtualTest.of(item, settings)
        if test.virtual is not None:
            test.virtual.take_over_if_repeated()
    elif settings.is_repeated and isinstance(item, pytest.Function):
        from podwire.emulator.base.real_time import require_linux

        require_linux("a fault search in real time")  # the next module imports only there
        from podwire.testing.plugin.real_search import RealTest, runs_once

        if not runs_once(item.config):
            test.real = RealTest(item, settings)
            test.real.take_over()


def conclude_teardown(item: pytest.Item) -> None:
    """Fail a test whose fixtures have made calls without effect, or that has left a fault."""
    __tracebackhide__ = True
    reject_unused()
    if (watch := run_state(item.config).watch) is not None:
        watch.check_healed(item, state_of(item).cluster)


@contextlib.contextmanager
def calling(item: pytest.Function) -> Generator[None]:
    """Run a test in virtual time, or an async test with a cluster that no other plugin would run.

    The other plugins see a synchronous function, which they leave to pytest.
    """
    original = item.obj
    if (virtual := state_of(item).virtual) is not None:
        item.obj = lambda **_: virtual.call()
    elif _needs_event_loop(item):
        from podwire.emulator.base.private_loop import run_on_private_loop
        from podwire.testing.plugin.debugging import traced

        function = _untraced(item)
        item.obj = lambda **fixtures: run_on_private_loop(traced(item.config, function(**fixtures)))
    try:
        with _seeded(item), _watched(item):
            yield
    finally:
        if item.obj is not original:
            item.obj = original


def _needs_event_loop(item: pytest.Function) -> bool:
    """Return whether a test with a cluster is async, and no other plugin would run it.

    pytest-asyncio skips tests without a marker, unless its mode is ``auto``.
    """
    if not uses_cluster(item):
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


def _untraced(item: pytest.Function) -> Any:
    """Return a test's function without the synchronous wrapper of ``--trace``."""
    if item.config.getoption("trace", False):
        return getattr(item.obj, "__wrapped__", item.obj)
    return item.obj


def _seeded(item: pytest.Item) -> contextlib.AbstractContextManager[None]:
    """Seed ``random`` for a test whose marker has a seed, also in real time."""
    # Each run of a search has its own seed.
    if item.get_closest_marker("podwire") is None or state_of(item).forked_run is not None:
        return contextlib.nullcontext()
    from podwire.testing.plugin.marker import settings_of

    settings = settings_of(item)
    if "seed" not in settings.options:
        return contextlib.nullcontext()
    from podwire.testing.simulation.entropy import seeded_random

    return seeded_random(settings.seed)


def _watched(item: pytest.Function) -> contextlib.AbstractContextManager[None]:
    """Watch the clusters of a test's fixtures during its call."""
    if (watch := run_state(item.config).watch) is None:
        return contextlib.nullcontext()
    return watch.calling(item)


def conclude_call(item: pytest.Item) -> None:
    """Report the replay files of a test that has passed, and reject a marker without an effect.

    Until now, the test could still request a cluster.
    """
    __tracebackhide__ = True
    reject_unused()
    test = state_of(item)
    if test.real is not None or test.forked_run is not None:  # a search reports its own files
        return
    mismatches = run_state(item.config).session_mismatches
    if mismatches and requests_fixture(item, "podwire_session"):
        from podwire.testing.plugin.attach_option import note_reasons

        note_reasons(item, mismatches)
    if item.config.getoption("--podwire-replay") is not None:
        from podwire.testing.plugin.replay import check_used

        check_used(item, test.cluster if test.virtual is None else test.virtual.cluster)
    if test.scheduled:
        from podwire.testing.plugin.replay import report_scheduled

        report_scheduled(item, test.scheduled.items(), runs=1)
    if item.get_closest_marker("podwire") is not None and not test.has_own_cluster:
        from podwire.testing.plugin.marker import check_started, check_unused

        check_unused(item)
        if test.virtual is None:
            check_started(item, test.started_clocks)
