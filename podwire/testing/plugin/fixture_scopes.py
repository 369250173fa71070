"""Divides the fixtures of a test that runs many times between the pytest process and its runs.

The pytest process sets up those whose scope is wider than the test, and then starts the runs in
place of the test's call.  Each run sets up the others.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.patches.installer import assign
from podwire.testing.plugin.fixtures import is_async_fixture
from podwire.testing.plugin.state import state_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    import pytest


# The fixtures in which pytest-asyncio keeps an event loop or its factory end like this.
SHARED_LOOPS: Final = (
    "_scoped_runner",
    "_session_event_loop",
    "_asyncio_loop_factory",
)


class MissingFixtureError(Exception):
    """A run has called ``getfixturevalue()`` for the fixture of a wider scope with this name."""


def take_over(item: pytest.Function, call: Callable[[], None]) -> None:
    """Let pytest set up only the wider fixtures of a test, and execute ``call`` instead of it."""

    def runtest() -> None:
        __tracebackhide__ = True
        hand_back(item)
        while True:
            try:
                return call()
            except MissingFixtureError as error:
                name = str(error)
            item._request.getfixturevalue(name)

    assign("pytest.Function: setup", item, functools.partial(_set_up_wider_fixtures, item))
    assign("pytest.Function: runtest", item, runtest)


def hand_back(item: pytest.Item) -> None:
    """Give a test its own setup and call again."""
    for name in ("setup", "runtest"):
        vars(item).pop(name, None)


def _set_up_wider_fixtures(item: pytest.Function) -> None:
    __tracebackhide__ = True
    definitions = item._fixtureinfo.name2fixturedefs
    for name in item.fixturenames:
        is_wider = name in definitions and definitions[name][-1].scope != "function"
        if is_wider and not is_shared_loop(name):
            item._request.getfixturevalue(name)


def can_provide(item: pytest.Function, definition: Any) -> bool:
    """Return whether the pytest process can set up a fixture by its name, and start again."""
    virtual = state_of(item).virtual
    definitions = item._fixtureinfo.name2fixturedefs.get(definition.argname, [definition])
    is_repeated = virtual is None or virtual.is_repeated
    return is_repeated and definitions[-1] is definition and not is_async_fixture(definition)


def tear_down_function_fixtures(item: pytest.Function) -> None:
    """Let a test that has run in this process get new fixtures."""
    finalizers = _finalizers_of(item)
    while finalizers:
        finalizers.pop()()
    item._initrequest()


def forget_function_fixtures(item: pytest.Function) -> None:
    """Do the same in a fork, which leaves their teardown to the pytest process."""
    _finalizers_of(item).clear()
    for definition in state_of(item).function_fixtures:
        _forget(definition)
    item._initrequest()


def _finalizers_of(item: pytest.Item) -> list[Callable[[], object]]:
    state: Any = item.session._setupstate
    is_pytest_6 = isinstance(state.stack, list)
    finalizers: list[Callable[[], object]] = (
        state._finalizers.get(item, []) if is_pytest_6 else state.stack[item][0]
    )
    return finalizers


def forget_shared_loops(definitions: Iterable[Any]) -> None:
    """Let pytest-asyncio create its event loops again: forks cannot share a selector."""
    for definition in definitions:
        if is_shared_loop(definition.argname):
            _forget(definition)


def _forget(definition: Any) -> None:
    assign("pytest.FixtureDef: cached_result", definition, None)
    definition._finalizers.clear()


def is_shared_loop(fixture: str) -> bool:
    """Return whether a fixture holds an event loop of pytest-asyncio."""
    return fixture == "event_loop" or fixture.endswith(SHARED_LOOPS)
