"""YAML loaders that read plain values as kubectl does, for files other than manifests.

PyYAML reads ``2024-05-01`` as a date, ``22:22`` as 1342 and ``1e3`` as a string, and rejects ``=``.
go-yaml, which Kubernetes' tools use, reads a string, a string, a number and a string.

The loaders have no limits: call ``check_structure`` first.
"""

from __future__ import annotations

import re
from typing import Any, ClassVar, Final

import yaml

from podwire.emulator.base.files.textfile import MAX_BYTES
from podwire.emulator.base.files.yaml_limits import (
    FAST_PARSER,
    MAX_ALIASED_BYTES,
    MAX_ALIASED_VALUES,
    Budget,
    LimitError,
    limited_events,
)

# What PyYAML raises for a value that does not fit its tag, such as ``!!bool x``.
TAG_ERRORS: Final = (AttributeError, LookupError, ValueError)
# (tag, what a plain value of it looks like, how it may begin); the first that fits counts.
_PLAIN: Final = (
    ("null", r"~|null|Null|NULL|", ["~", "n", "N", ""]),
    ("merge", r"<<", ["<"]),
    (
        "bool",
        r"yes|Yes|YES|no|No|NO|true|True|TRUE|false|False|FALSE|on|On|ON|off|Off|OFF",
        list("yYnNtTfFoO"),
    ),
    (
        "int",
        r"[-+]?(0b[01_]+|0x[0-9a-fA-F_]+|0o?[0-7_]+|0|[1-9][0-9_]*)",
        list("-+0123456789"),
    ),
    (
        "float",
        r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?"
        r"|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)",
        list("-+0123456789."),
    ),
)


def check_structure(text: str | bytes, max_values: int, parser: Any = FAST_PARSER) -> None:
    """Raise YAMLError if a text is invalid, or LimitError if it is too large; in little memory.

    ``max_values`` limits the values that are written out, for each of which PyYAML builds a node.
    """
    advice = "is it the right file?"
    budget = Budget(
        max_objects=max_values,
        max_values=max_values + MAX_ALIASED_VALUES,
        max_bytes=MAX_BYTES + MAX_ALIASED_BYTES,
        advice=advice,
    )
    written = 0
    for event in limited_events(text, budget, parser=parser):
        if isinstance(event, yaml.DocumentStartEvent):
            budget.restart_object()
        if not isinstance(event, yaml.CollectionEndEvent):
            written += 1
        if written > max_values:
            raise LimitError(f"more than {max_values} values; {advice}", event.start_mark)


class _GoScalars(yaml.constructor.SafeConstructor):
    """Resolves plain values by the rules of ``_PLAIN``."""

    yaml_implicit_resolvers: ClassVar[dict[str | None, list[tuple[str, re.Pattern[str]]]]] = {}


def _number(loader: Any, node: yaml.ScalarNode) -> float:
    value = loader.construct_yaml_float(node)
    return int(value) if value.is_integer() else value


_GoScalars.add_constructor("tag:yaml.org,2002:float", _number)
for _name, _pattern, _starts in _PLAIN:
    for _start in _starts:
        _rule = (f"tag:yaml.org,2002:{_name}", re.compile(rf"(?:{_pattern})\Z"))
        _GoScalars.yaml_implicit_resolvers.setdefault(_start, []).append(_rule)


class RepeatedKeyError(yaml.constructor.ConstructorError):
    """A key occurs twice in a mapping."""


class _Unique(_GoScalars):
    """Also rejects a key that stands twice in a mapping, as kubectl does: one would be ignored."""

    _seen: set[int]

    def construct_document(self, node: yaml.Node) -> Any:
        """Construct a document, and check each of its mappings once."""
        # PyYAML flattens a mapping in place, and again for each ``<<`` that merges it.  By then it
        # may contain a merged key and the key that overrides it, which is no error.
        self._seen = set()
        return super().construct_document(node)

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        """Raise RepeatedKeyError for a duplicate key, then resolve the merge keys."""
        if id(node) not in self._seen:
            self._seen.add(id(node))
            found = set()
            for key, _ in node.value:
                if isinstance(key, yaml.ScalarNode) and key.value != "<<":
                    if key.value in found:
                        text = f'key "{key.value}" already set in map'
                        raise RepeatedKeyError(None, None, text, key.start_mark)
                    found.add(key.value)
        super().flatten_mapping(node)


class Loader(_GoScalars, yaml.SafeLoader):
    """PyYAML's own parser, whose errors are more detailed."""


class FastLoader(_GoScalars, FAST_PARSER):  # type: ignore[misc, valid-type]
    """libyaml's parser, if there is one."""


class UniqueLoader(_Unique, yaml.SafeLoader):
    """A ``Loader`` that rejects duplicate keys."""


class FastUniqueLoader(_Unique, FAST_PARSER):  # type: ignore[misc, valid-type]
    """A ``FastLoader`` that rejects duplicate keys."""
