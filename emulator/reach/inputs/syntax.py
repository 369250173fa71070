"""Parses YAML and JSON into the values that kubectl would send, and finds their lines.

YAML is built directly from the parser's events.  PyYAML's loaders first create a node for each
value, which for a large dump takes several times the time and memory.  No error quotes a value,
because it may belong to a Secret.
"""

from __future__ import annotations

import contextlib
import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import yaml

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamlloader import MAX_DEPTH, FastLoader
from podwire.emulator.base.files.yamltext import likely_cause
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.kube.apimachinery.objects import copy_json

if TYPE_CHECKING:
    from collections.abc import Iterator

# Values that aliases may add to one file: ten times what the API server allows for one object.
MAX_ALIASED_VALUES: Final = 1_000_000
# Objects are documents, or the items of lists within at most one other list.
_OBJECT_DEPTH: Final = 4
_TYPED: Final = [f"tag:yaml.org,2002:{name}" for name in ("null", "bool", "int", "float")]
_ITEMS: Final = re.compile(r'"items"\s*:\s*\[\s*')
_SEPARATOR: Final = re.compile(r"\s*,?\s*")
# Without libyaml, errors quote what the parser has found.
_EXCERPT: Final = re.compile(r"(, but (found|got)|(?<=character)) ['\"].*")


class Place(NamedTuple):
    """A position in a text, counted from 1 for lines and from 0 for columns."""

    line: int
    column: int


class Parsed:
    """The documents of one file; raises UsageError that begins with ``FILE:LINE``."""

    def __init__(self, name: str, text: str) -> None:
        self.name, self._text = name, text
        self.documents: list[tuple[Any, Place]] = []
        # The places of the mappings that may be objects, by their ``id``.
        self.places: dict[int, Place] = {}
        self._offset = self._aliased = self._count = 0
        self._place = Place(1, 0)
        self._scalars: dict[str, Any] = {}
        self._anchors: dict[str, tuple[Any, int]] = {}
        self._read_json()
        self._read_yaml("\n" * (self._place.line - 1) + text[self._offset :])

    def line_of(self, place: Place, field: str) -> int:
        """Return the line of a field of the object at ``place``, or else of its nearest parent."""
        rest = self._text.split("\n", place.line - 1)[-1][place.column :]
        lines = {"": 0}
        with contextlib.suppress(yaml.YAMLError, RecursionError, StopIteration):
            events = yaml.parse(" " * place.column + rest, FastLoader)
            _find_lines(next(e for e in events if isinstance(e, yaml.NodeEvent)), events, (), lines)
        parents = (each for each in lines if f"{field}.".startswith((f"{each}.", f"{each}[")))
        return place.line + lines[max(parents, key=len, default="")]

    def _advance(self, offset: int) -> Place:
        passed = self._text[self._offset : offset]
        lines = passed.count("\n")
        column = len(passed.rpartition("\n")[2]) + (0 if lines else self._place.column)
        self._offset, self._place = offset, Place(self._place.line + lines, column)
        return self._place

    def _read_json(self) -> None:
        """Read the leading JSON objects.  The YAML parser reads the rest, or finds its error."""
        text, skip = self._text, json.JSONDecoder().raw_decode
        decode = json.JSONDecoder(object_pairs_hook=_unique, parse_float=_number).raw_decode
        while text.startswith("{", start := _next(text, self._offset)):
            try:
                value, end = decode(text, start)
            except (ValueError, RecursionError):
                return
            self.documents.append((value, self._advance(start)))
            if isinstance(value.get("items"), list) and (first := _ITEMS.search(text, start)):
                at = first.end()
                with contextlib.suppress(ValueError):
                    for item in value["items"]:
                        self.places[id(item)] = self._advance(at)
                        at = _next(text, skip(text, at)[1])
            self._advance(_next(text, end))

    def _read_yaml(self, text: str) -> None:
        try:
            self._loader: Any = FastLoader(text)  # type: ignore[call-arg]
            while (event := self._loader.get_event()) is not None:
                if isinstance(event, yaml.NodeEvent):
                    self._anchors.clear()
                    self.documents.append((self._value(event, 0), _place(event.start_mark)))
        except yaml.reader.ReaderError as error:
            line = text.count("\n", 0, max(text.find(chr(error.character)), 0)) + 1
            raise UsageError(f"{self.name}:{line}: YAML allows no control characters") from None
        except yaml.MarkedYAMLError as error:
            line = _place(error.problem_mark).line
            problem = _EXCERPT.sub("", str(error.problem))
            cause = likely_cause(text, line - 1)
            if re.search(r"(^|[:-] ) *\{\{", "\n".join(text.split("\n", line)[:line][-3:]), re.M):
                cause = "; this is a template, so render it: helm template CHART | podwire reach -"
            raise UsageError(f"{self.name}:{line}: invalid YAML: {problem}{cause}") from None

    def _value(self, event: Any, depth: int) -> Any:
        before = self._count
        self._count += 1
        kind = type(event)
        if kind is yaml.ScalarEvent:
            is_typed = event.tag in _TYPED if event.tag else event.implicit[0]
            value = self._scalar(event.value) if is_typed else event.value
        elif kind is yaml.AliasEvent:
            return self._alias(event)
        elif depth >= MAX_DEPTH:
            raise _error(f"nested more than {MAX_DEPTH} levels deep", event)
        elif kind is yaml.MappingStartEvent:
            value = self._mapping(depth + 1)
            if depth <= _OBJECT_DEPTH:
                self.places[id(value)] = _place(event.start_mark)
        else:
            value = []
            while type(item := self._loader.get_event()) is not yaml.SequenceEndEvent:
                value.append(self._value(item, depth + 1))
        if event.anchor:
            self._anchors[event.anchor] = value, self._count - before
        return value

    def _scalar(self, text: str) -> Any:
        if text not in self._scalars:
            tag = self._loader.resolve(yaml.ScalarNode, text, (True, False))
            self._scalars[text] = text
            if tag in _TYPED:
                construct = self._loader.yaml_constructors[tag]
                with contextlib.suppress(ValueError):
                    self._scalars[text] = construct(self._loader, yaml.ScalarNode(tag, text))
        return self._scalars[text]

    def _alias(self, event: yaml.AliasEvent) -> Any:
        if event.anchor not in self._anchors:
            raise _error("alias without an earlier anchor; quote a value that begins with *", event)
        value, size = self._anchors[event.anchor]
        self._count += size
        self._aliased += size
        if self._aliased > MAX_ALIASED_VALUES:
            raise _error(f"aliases expand to more than {MAX_ALIASED_VALUES} values", event)
        try:
            return copy_json(value)
        except RecursionError:
            raise _error("aliases are nested too deeply", event) from None

    def _mapping(self, depth: int) -> dict[str, Any]:
        found: dict[str, Any] = {}
        merged: dict[str, Any] = {}
        next_event = self._loader.get_event
        while type(event := next_event()) is not yaml.MappingEndEvent:
            key, value = self._value(event, depth), self._value(next_event(), depth)
            if type(key) is not str:
                if isinstance(key, dict | list):
                    raise _error("a key must be a string", event)
                key = json.dumps(key)
            if key == "<<":
                for each in value if isinstance(value, list) else [value]:
                    if not isinstance(each, dict):
                        raise _error("<< takes only mappings", event)
                    merged = each | merged
            # Charts often repeat a label with the same value, which loses nothing.
            elif found.setdefault(key, value) is not value and found[key] != value:
                hint = "is a line with --- missing?" if depth == 1 else "remove one"
                raise _error(f"the key {key} has two different values; {hint}", event)
        return merged | found if merged else found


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


def _next(text: str, offset: int) -> int:
    separator = _SEPARATOR.match(text, offset)
    return separator.end() if separator else offset


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs) and any(found[key] != value for key, value in pairs):
        raise ValueError("duplicate key")
    return found


def _number(text: str) -> float:
    value = float(text)
    return int(value) if value.is_integer() else value


def _place(mark: Any) -> Place:
    return Place(mark.line + 1, mark.column)


def _error(problem: str, event: Any) -> yaml.MarkedYAMLError:
    return yaml.MarkedYAMLError(problem=problem, problem_mark=event.start_mark)
