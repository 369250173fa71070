"""Unwraps exception groups, so that callers need not know that a function uses a TaskGroup."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextlib.contextmanager
def single_error() -> Iterator[None]:
    """Around a TaskGroup: raise its error as it is, if there is one only, so it can be caught."""
    try:
        yield
    except BaseExceptionGroup as group:
        if len(group.exceptions) == 1:
            raise group.exceptions[0] from None
        raise
