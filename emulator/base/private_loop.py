"""Runs a coroutine from synchronous code that shares its thread with the user's."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Coroutine


def run_on_private_loop[T](main: Coroutine[Any, Any, T]) -> T:
    """Like ``asyncio.run``, which would unset the current event loop of the thread."""
    __tracebackhide__ = True
    # With a factory, a runner leaves that loop alone.
    with contextlib.closing(asyncio.Runner(loop_factory=asyncio.new_event_loop)) as runner:
        return runner.run(main)
