"""Builds the values that kubectl would send from the events of the YAML parser.

PyYAML's loaders first create a node for each value, which for a large dump takes several times the
time and memory.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

import yaml

from podwire.emulator.base.files.yaml_limits import limited_events
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.kube.manifests import scalars
from podwire.emulator.kube.manifests.cursor import ITEMS, TextPosition

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.emulator.base.files.yaml_limits import Budget
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.manifests.cursor import Warnings

# Plain scalars whose meaning is remembered.  A dump repeats a few thousand, which are then shared.
MAX_CACHED_SCALARS: Final = 50_000
MAX_CACHED_LENGTH: Final = 128
_MERGE_TAG: Final = "tag:yaml.org,2002:merge"


class YamlCursor:
    """A ``Cursor`` for the text from ``start`` on; raises YAMLError."""

    def __init__(self, text: str, start: TextPosition, budget: Budget, warnings: Warnings) -> None:
        self._start, self._warnings = start, warnings
        self._events = limited_events(text, budget, start=start.offset)
        self._next = self._events.__next__
        self._event: Any = None
        self._scalars: dict[str, Any] = {}
        # Aliases share the anchored value, which therefore never leaves this class.
        self._anchors: dict[str, Any] = {}

    def place(self) -> TextPosition:
        """See ``Cursor``."""
        return self.place_of(self._event and self._event.start_mark)

    def place_of(self, mark: Any) -> TextPosition:
        """Return the place in the whole text of a parser's mark, which may be None."""
        start = self._start
        if mark is None:
            return start
        column = mark.column + (0 if mark.line else start.column)
        return TextPosition(start.line + mark.line, column, start.offset + mark.index)

    def documents(self) -> Iterator[None]:
        """See ``Cursor``."""
        for event in self._events:
            if type(event) is yaml.DocumentStartEvent:
                self._anchors.clear()
                self._event = self._next()
                yield

    def value(self) -> Any:
        """See ``Cursor``."""
        return self._value(self._event)

    def is_list(self) -> bool:
        """See ``Cursor``.  An anchored value is needed as a whole."""
        return type(self._event) is yaml.SequenceStartEvent and not self._event.anchor

    def is_mapping(self) -> bool:
        """See ``Cursor``."""
        return type(self._event) is yaml.MappingStartEvent and not self._event.anchor

    def elements(self) -> Iterator[None]:
        """See ``Cursor``."""
        while type(event := self._next()) is not yaml.SequenceEndEvent:
            self._event = event
            yield

    def fields(self, mapping: Object) -> Iterator[None]:
        """See ``Cursor``."""
        merged: set[str] = set()
        while type(event := self._next()) is not yaml.MappingEndEvent:
            key = _converted(scalars.json_key, self._node(event), event)
            self._event = self._next()
            if key == ITEMS and self.is_list():
                yield
            else:
                self._store(mapping, merged, key, self.value(), event)

    def detached(self, value: Any) -> Any:
        """See ``Cursor``."""
        return copy_json(value) if self._anchors else value

    def _value(self, event: Any) -> Any:
        value = self._node(event)
        return _converted(scalars.json_number, value, event) if type(value) is float else value

    def _node(self, event: Any) -> Any:
        """Return the value that begins with an event.  A float is not yet converted for JSON."""
        kind = type(event)
        if kind is yaml.ScalarEvent:
            value = event.value
            if event.tag:
                value = _converted(partial(scalars.tagged_scalar, event.tag), value, event)
            elif event.implicit[0]:
                value = self._scalars[value] if value in self._scalars else self._plain(value)
            if event.anchor:
                self._anchors[event.anchor] = value
            return value
        if kind is yaml.AliasEvent:
            return self._anchors[event.anchor]
        value = {} if kind is yaml.MappingStartEvent else []
        if event.anchor:
            self._anchors[event.anchor] = value
        if isinstance(value, dict):
            self._fill(value)
        else:
            while type(element := self._next()) is not yaml.SequenceEndEvent:
                value.append(self._value(element))
        return value

    def _plain(self, text: str) -> Any:
        value = scalars.plain_scalar(text)
        if len(self._scalars) < MAX_CACHED_SCALARS and len(text) <= MAX_CACHED_LENGTH:
            self._scalars[text] = value
        return value

    def _fill(self, mapping: Object) -> None:
        """Read the current mapping.  This is the hot loop, so the usual case has few calls."""
        merged: set[str] = set()
        next_event, node = self._next, self._node
        while type(event := next_event()) is not yaml.MappingEndEvent:
            key, value = node(event), node(value_event := next_event())
            if type(key) is not str:
                key = _converted(scalars.json_key, key, event)
            if type(value) is float:
                value = _converted(scalars.json_number, value, value_event)
            if key in mapping or key == "<<":
                self._store(mapping, merged, key, value, event)
            else:
                mapping[key] = value

    def _store(self, mapping: Object, merged: set[str], key: str, value: Any, event: Any) -> None:
        """Set the key of ``event``; ``merged`` are the keys whose value came from a merge key."""
        if key == "<<" and _is_merge_key(event):
            self._merge(mapping, merged, value, event)
            return
        # Charts often repeat a label with the same value, which loses nothing.
        if key in mapping and key not in merged and mapping[key] != value:
            self._warnings.repeated_key(self.place_of(event.start_mark), key)
        merged.discard(key)
        mapping[key] = value

    def _merge(self, mapping: Object, merged: set[str], value: Any, event: Any) -> None:
        """Merge as go-yaml does: unlike in YAML's specification, earlier keys are replaced."""
        added: Object = {}
        for source in reversed(value) if isinstance(value, list) else [value]:
            if not isinstance(source, dict):
                raise _error("<< takes only mappings", event)
            added.update(source)
        for key, new in added.items():
            if key in mapping and key not in merged and mapping[key] != new:
                self._warnings.overridden_key(self.place_of(event.start_mark), key)
        mapping.update(added)
        merged.update(added)


def _converted(convert: Callable[[Any], Any], value: Any, event: Any) -> Any:
    """Return ``convert(value)``; its ValueError gets the place of the event."""
    try:
        return convert(value)
    except ValueError as error:
        raise _error(str(error), event) from None


def _is_merge_key(event: Any) -> bool:
    return type(event) is yaml.ScalarEvent and (event.implicit[0] or event.tag == _MERGE_TAG)


def _error(problem: str, event: Any) -> yaml.MarkedYAMLError:
    return yaml.MarkedYAMLError(problem=problem, problem_mark=event.start_mark)
