"""Applies pytest's ``--trace`` to the async tests that the plugin runs.

pytest traces the call of a test's function, which only creates the coroutine of an async test.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

from _pytest.debugging import pytestPDB

if TYPE_CHECKING:
    from collections.abc import Coroutine

    import pytest


def traced(config: pytest.Config, test: Coroutine[Any, Any, Any]) -> Coroutine[Any, Any, Any]:
    """Return a test's coroutine, which with ``--trace`` enters the debugger at its first line."""
    return _debugged(test) if config.getoption("trace", False) else test


async def _debugged(test: Coroutine[Any, Any, Any]) -> Any:
    __tracebackhide__ = True
    # Unlike a plain Pdb, this one follows ``--pdbcls`` and suspends the capture of output.
    debugger = pytestPDB._init_pdb("async test")  # type: ignore[no-untyped-call]
    debugger.reset()
    previous = sys.gettrace()
    sys.settrace(debugger.trace_dispatch)
    try:
        return await test
    finally:
        sys.settrace(previous)
