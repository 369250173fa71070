"""Decides whether served code that does not fit into its pod draws a warning or an error."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.instance import outside_pods

if TYPE_CHECKING:
    from collections.abc import Generator

VARIABLE: Final = "PODWIRE_STRICT_SERVE"

# One entry for each open ``searching`` block.
_SEARCHES: Final[list[None]] = []


def read_switch(variable: str) -> bool | None:
    """Return the test's setting of a variable, or None without one; raise UsageError."""
    value = outside_pods().run(os.environ.get, variable)
    if not value:
        return None
    if value not in ("0", "1"):
        raise UsageError(f"{variable} must be '0' (off) or '1' (on), got {value!r}")
    return value == "1"


def is_strict() -> bool:
    """Return whether the user has requested errors; raise UsageError for an invalid value."""
    return bool(read_switch(VARIABLE))


@contextlib.contextmanager
def searching() -> Generator[None]:
    """Mark a run of a search or its replay, whose verdict assumes that faults reach all code."""
    _SEARCHES.append(None)
    try:
        yield
    finally:
        _SEARCHES.pop()


def is_searching() -> bool:
    """Return whether a ``searching`` block is open."""
    return bool(_SEARCHES)
