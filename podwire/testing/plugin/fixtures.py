"""Moves the fixtures of a virtual-time test onto the simulated event loop.

pytest sets fixtures up before that loop exists.  Async fixtures, and all fixtures that depend on
them or on the cluster, therefore give pytest a placeholder, and run together with the test.
"""

from __future__ import annotations

import contextlib
import inspect
from typing import TYPE_CHECKING, Any, NoReturn

import pytest

from podwire.testing.patches.installer import assign

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping


class Deferred:
    """The placeholder for the value of a fixture that has not run yet."""

    def __init__(
        self, definition: Any, function: Callable[..., Any], arguments: dict[str, Any]
    ) -> None:
        self.definition = definition
        self.function = function
        self.arguments = arguments

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):
            raise AttributeError(name)
        raise requested_dynamically(self.definition.argname)


class DeferredFixtures:
    """The deferred fixtures of one test, in the order in which pytest requested them."""

    def __init__(self) -> None:
        self._deferred: list[Deferred] = []
        self._values: dict[Deferred, Any] = {}
        self._is_running = False

    @contextlib.contextmanager
    def intercept(self, definition: Any, request: pytest.FixtureRequest) -> Generator[None]:
        """Defer the fixture that pytest sets up in this block, if it needs the simulation."""
        original = definition.func
        function = _unwrapped(original)
        if definition.scope != "function" or not self._must_defer(definition, function, request):
            yield
            return
        if inspect.ismethod(function) and isinstance(request.instance, type(function.__self__)):
            function = function.__func__.__get__(request.instance)

        def placeholder(**arguments: Any) -> Deferred:
            if self._is_running:
                raise requested_dynamically(definition.argname)
            if function is not original:  # without the arguments that pytest-asyncio added
                names = inspect.signature(function).parameters
                arguments = {name: arguments[name] for name in arguments if name in names}
            self._deferred.append(Deferred(definition, function, arguments))
            return self._deferred[-1]

        assign("pytest.FixtureDef: func", definition, placeholder)
        try:
            yield
        finally:
            assign("pytest.FixtureDef: func", definition, original)

    def _must_defer(self, definition: Any, function: Any, request: pytest.FixtureRequest) -> bool:
        if _is_async(function):
            return True
        return not self._is_running and any(
            name == "podwire_cluster" or type(request.getfixturevalue(name)) is Deferred
            for name in definition.argnames
        )

    async def set_up(self, stack: contextlib.AsyncExitStack) -> None:
        """Run the fixtures; ``stack`` tears them down."""
        self._is_running = True
        for each in self._deferred:
            value = each.function(**self.resolve(each.arguments))
            if inspect.isasyncgenfunction(each.function):
                stack.push_async_callback(_finish_async, each.definition.argname, value)
                value = await anext(value)
            elif inspect.isgeneratorfunction(each.function):
                stack.callback(_finish, each.definition.argname, value)
                value = next(value)
            elif inspect.iscoroutinefunction(each.function):
                value = await value
            self._values[each] = value
            # For request.getfixturevalue().
            result = (value, *each.definition.cached_result[1:])
            assign("pytest.FixtureDef: cached_result", each.definition, result)

    def resolve(self, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Replace the placeholders among arguments with the fixtures' values."""
        return {
            name: self._values[value] if type(value) is Deferred else value
            for name, value in arguments.items()
        }


def check_scopes(item: Any, owner: str = "each test in virtual time") -> None:
    """Raise pytest.UsageError if a test requests an async fixture that outlives its event loop."""
    info = item._fixtureinfo
    for name, definitions in info.name2fixturedefs.items():
        definition = definitions[-1]
        is_automatic = name in info.initialnames and name not in info.argnames
        if definition.scope == "function" or is_automatic:
            continue
        if is_async_fixture(definition):
            raise pytest.UsageError(
                f"the async fixture {name!r} has scope {definition.scope!r}, but {owner} has a "
                "separate event loop: use scope 'function', or make the fixture synchronous"
            )


def is_async_fixture(definition: Any) -> bool:
    """Return whether the function of a fixture is asynchronous."""
    return _is_async(_unwrapped(definition.func))


def _is_async(function: object) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)


def _unwrapped(function: Any) -> Any:
    """Remove the synchronous wrapper that pytest-asyncio 1.0 adds during collection."""
    if getattr(function, "_force_asyncio_fixture", False):
        return inspect.unwrap(function, stop=_is_async)
    return function


def requested_dynamically(name: str) -> pytest.UsageError:
    """Return the error for a fixture that is requested too late for the simulation."""
    return pytest.UsageError(
        f"request.getfixturevalue() cannot set up the fixture {name!r} in virtual time: name it "
        "as an argument instead"
    )


def _finish(name: str, generator: Any) -> None:
    for _ in generator:
        raise pytest.UsageError(f"the fixture {name!r} has more than one 'yield'")


async def _finish_async(name: str, generator: Any) -> None:
    async for _ in generator:
        raise pytest.UsageError(f"the fixture {name!r} has more than one 'yield'")
