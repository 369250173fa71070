"""Finds the line of an object's field, for error messages."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

import yaml

from podwire.emulator.base.files.yaml_limits import FAST_PARSER, MAX_OBJECT_BYTES
from podwire.emulator.kube.apimachinery.fielderrors import dotted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.manifests.cursor import TextPosition


def line_of(text: str, place: TextPosition, field: str) -> int:
    """Return the line of a field of the object at ``place``, or else of its nearest parent."""
    rest = text[place.offset : place.offset + MAX_OBJECT_BYTES]
    indent = "" if rest.startswith("{") else " " * place.column
    lines = {"": 0}
    with contextlib.suppress(yaml.YAMLError, RecursionError, StopIteration):
        events = yaml.parse(indent + rest, FAST_PARSER)
        _find_lines(next(e for e in events if isinstance(e, yaml.NodeEvent)), events, (), lines)
    parents = (each for each in lines if f"{field}.".startswith((f"{each}.", f"{each}[")))
    return place.line + lines[max(parents, key=len, default="")]


def _find_lines(
    start: Any, events: Iterator[Any], path: tuple[str | int, ...], lines: dict[str, int]
) -> None:
    lines.setdefault(dotted(path), start.start_mark.line)
    if not isinstance(start, yaml.CollectionStartEvent):
        return
    for index, event in enumerate(events):
        if isinstance(event, yaml.CollectionEndEvent):
            return
        if isinstance(start, yaml.SequenceStartEvent):
            _find_lines(event, events, (*path, index), lines)
        else:
            field = (*path, getattr(event, "value", ""))
            lines[dotted(field)] = event.start_mark.line
            _find_lines(next(events), events, field, lines)
