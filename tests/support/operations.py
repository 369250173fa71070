"""Counts operations, so that tests can check how a cost grows without using a clock."""

from __future__ import annotations

import gc
import sys
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable


def executed_lines(work: Callable[[], object]) -> int:
    """How many lines of Python the work executes, in all functions it calls.

    A line that copies a list counts once, however long the list is.
    """
    count = 0

    def trace(frame: Any, event: str, argument: object) -> Any:
        nonlocal count
        count += event == "line"
        return trace

    before, collects = sys.gettrace(), gc.isenabled()
    gc.disable()  # it would run the finalizers of other tests' garbage
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(before)
        if collects:
            gc.enable()
    return count
