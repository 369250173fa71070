"""Runs a core's incremental work to completion."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Generator


def run_out[T](work: Generator[None, None, T]) -> T:
    """Run a generator to completion, and return its return value."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            value: T = end.value
            return value
