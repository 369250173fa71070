"""Validates the arguments of a ``chaos()`` block."""

from __future__ import annotations

from typing import Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.testing.search.core.scope import Arguments

# The range of ``max_duration``.  Classic faults have whole milliseconds, and 0 would mean no end.
LOWEST_LIMIT_S: Final = 0.01
HIGHEST_LIMIT_S: Final = 86_400


def read_arguments(
    targets: object = None,
    faults: object = None,
    max_duration: object = None,
    control_plane: object = False,
) -> Arguments:
    """Return the arguments in their normal form; raises UsageError."""
    if not isinstance(control_plane, bool):
        raise UsageError(f"chaos: control_plane must be True or False, got {control_plane!r}")
    return Arguments(
        targets=_names("targets", targets),
        faults=_names("faults", faults),
        max_duration=_max_duration_s(max_duration),
        control_plane=control_plane,
    )


def _names(argument: str, value: object) -> tuple[str, ...] | None:
    """Return the sorted names of ``targets=`` or ``faults=``; raises UsageError."""
    if value is None:
        return None
    names: Any = [value] if isinstance(value, str) else value
    is_list = isinstance(names, list | tuple | set | frozenset)
    if not is_list or not names or not all(isinstance(name, str) and name for name in names):
        raise UsageError(f"chaos: {argument} must be a list of one or more names, got {value!r}")
    return tuple(sorted(names))


def _max_duration_s(value: object) -> float | None:
    """Return the seconds of ``max_duration=``, a number or a string; raises UsageError."""
    if value is None:
        return None
    seconds: Any = parse_duration_s(value) if isinstance(value, str) else value
    if type(seconds) not in (int, float) or not LOWEST_LIMIT_S <= seconds <= HIGHEST_LIMIT_S:
        raise UsageError(
            f"chaos: max_duration must be {LOWEST_LIMIT_S} to {HIGHEST_LIMIT_S} seconds, such as "
            f"300 or '5m', got {value!r}"
        )
    return float(seconds)
