"""The fields of the JSON that subcommands print, for comparisons between versions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator


def json_fields(value: Any) -> list[str]:
    """Return the path and the type of each value that is not null; list items share a path."""
    return sorted(set(_fields(value, "")))


def _fields(value: Any, path: str) -> Iterator[str]:
    if isinstance(value, dict):
        for name, part in value.items():
            yield from _fields(part, f"{path}.{name}")
    elif isinstance(value, list):
        for part in value:
            yield from _fields(part, f"{path}[]")
    elif value is not None:
        yield f"{path}: {'number' if type(value) in (int, float) else type(value).__name__}"
