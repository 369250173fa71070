"""The line that lets a test run on the event loop of a fixture, for each async plugin."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

    import pytest

_ANY_TEST: Final = (
    "Alternatively, serve through podwire.SyncCluster in a synchronous fixture, which suits every "
    "test."
)


class LoopOwner(NamedTuple):
    """The fixture that has served code on a loop, and the marker of the tests that run there."""

    fixture: str
    marker: str

    @classmethod
    def of(cls, definition: Any, request: pytest.FixtureRequest) -> LoopOwner | None:
        """Return None for a fixture that neither pytest-asyncio nor anyio has run."""
        function, config = definition.func, request.config
        original = inspect.unwrap(function)
        if not (inspect.iscoroutinefunction(original) or inspect.isasyncgenfunction(original)):
            return None
        is_marked = getattr(function, "_force_asyncio_fixture", False)
        if not is_marked and "anyio_backend" in request.fixturenames:
            return cls(definition.argname, "pytest.mark.anyio")
        scope = getattr(function, "_loop_scope", None) or _default_loop_scope(config)
        marker = f'pytest.mark.asyncio(loop_scope="{scope or definition.scope}")'
        return cls(definition.argname, marker)

    def remedy(self, item: pytest.Item | None) -> str:
        """Return what to change in a test that does not run on this loop."""
        line = f"pytestmark = {self.marker}"
        function = _as_written(item)
        if function is not None and not inspect.iscoroutinefunction(inspect.unwrap(function)):
            change = f"Make the test 'async def', and add this line to its file: {line}"
        elif _has_loop_marker(getattr(function, "pytestmark", ())):
            change = f"Replace the test's marker with this line: @{self.marker}"
        elif item is not None and item.parent and _has_loop_marker(item.parent.iter_markers()):
            change = f"Add this line above the test: @{self.marker}"
        else:
            change = f"Add this line to the test's file: {line}"
        return f"That loop belongs to the fixture {self.fixture!r}. {change}\n{_ANY_TEST}"


def _as_written(item: pytest.Item | None) -> Any:
    """Return a test's function from its module or class.

    The item cannot tell what the user wrote: plugins wrap its function, and add markers to it.
    """
    if item is None:
        return None
    holder = getattr(item.parent, "obj", None)
    return getattr(holder, getattr(item, "originalname", item.name), None)


def _has_loop_marker(markers: Iterable[pytest.Mark]) -> bool:
    return any(each.name in ("asyncio", "anyio") for each in markers)


def _default_loop_scope(config: pytest.Config) -> str | None:
    try:
        return str(config.getini("asyncio_default_fixture_loop_scope") or "")
    except ValueError:  # pytest-asyncio before 0.24
        return None
