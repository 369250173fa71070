"""YAML loaders that read plain values as kubectl does, with limits for aliases and depth.

PyYAML reads ``2024-05-01`` as a date, ``22:22`` as 1342 and ``1e3`` as a string, and rejects ``=``.
go-yaml, which Kubernetes' tools use, reads a string, a string, a number and a string.

A few lines of nested aliases can expand to gigabytes.  PyYAML loads most of them quickly, because
all aliases of an anchor share one object, but traversing or copying the document is slow.
"""

from __future__ import annotations

import re
from typing import Any, ClassVar, Final

import yaml

# Values that aliases may add to a document.  go-yaml, which the API server and kubectl use, allows
# 400,000 with about as many aliases, and fewer in larger documents.
MAX_ALIASED_VALUES: Final = 100_000
# Lists and mappings in each other.  Real files have up to 40; both parsers are recursive.
MAX_DEPTH: Final = 200
# libyaml's parser is ten times as fast, where PyYAML was built with it.
_FAST: Final[type[yaml.SafeLoader]] = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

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


def check_structure(text: str | bytes, max_values: int | None = None) -> None:
    """Raise ConstructorError if values nest too deeply or are too many; takes little memory.

    Other errors are left to the loader.
    """
    depth = values = 0
    try:
        for event in yaml.parse(text, _FAST):
            if isinstance(event, yaml.CollectionStartEvent):
                depth += 1
            elif isinstance(event, yaml.CollectionEndEvent):
                depth -= 1
                continue
            values += 1
            if depth > MAX_DEPTH:
                raise _error("nested too deeply", event)
            if max_values is not None and values > max_values:
                raise _error(f"more than {max_values} values; is it the right file?", event)
    except yaml.constructor.ConstructorError:
        raise
    except yaml.YAMLError:
        return


class _Limited(yaml.constructor.SafeConstructor):
    """Raises ConstructorError if a value contains itself, or aliases add too many values."""

    yaml_implicit_resolvers: ClassVar[dict[str, list[tuple[str, re.Pattern[str]]]]] = {}

    def construct_document(self, node: yaml.Node) -> Any:
        """See SafeLoader."""
        document = super().construct_document(node)
        _check_aliases(document)
        return document

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        """Insert what ``<<: *name`` merges; with its duplicates, so it can multiply, too."""
        super().flatten_mapping(node)
        if len(node.value) > MAX_ALIASED_VALUES:
            raise _error("document contains excessive aliasing")


def _number(loader: Any, node: yaml.ScalarNode) -> float:
    value = loader.construct_yaml_float(node)
    return int(value) if value.is_integer() else value


_Limited.add_constructor("tag:yaml.org,2002:float", _number)
for _name, _pattern, _starts in _PLAIN:
    for _start in _starts:
        _rule = (f"tag:yaml.org,2002:{_name}", re.compile(rf"(?:{_pattern})\Z"))
        _Limited.yaml_implicit_resolvers.setdefault(_start, []).append(_rule)


class RepeatedKeyError(yaml.constructor.ConstructorError):
    """A key occurs twice in a mapping."""


class _Unique(_Limited):
    """Also rejects a key that stands twice in a mapping, as kubectl does: one would be ignored."""

    _seen: set[int]

    def construct_document(self, node: yaml.Node) -> Any:
        """See above."""
        # A mapping that others merge comes again, with what it merges itself.
        self._seen = set()
        return super().construct_document(node)

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        """See above."""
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


class Loader(_Limited, yaml.SafeLoader):
    """PyYAML's own parser, whose errors are more detailed."""


class FastLoader(_Limited, _FAST):  # type: ignore[misc, valid-type]
    """libyaml's parser, if there is one; call ``check_structure`` first."""


class UniqueLoader(_Unique, yaml.SafeLoader):
    """``Loader`` for what people write."""


class FastUniqueLoader(_Unique, _FAST):  # type: ignore[misc, valid-type]
    """``FastLoader`` for what people write."""


def _error(problem: str, event: yaml.Event | None = None) -> yaml.constructor.ConstructorError:
    mark: Any = None if event is None else event.start_mark
    return yaml.constructor.ConstructorError(None, None, problem, mark)


def _check_aliases(document: Any) -> None:
    sizes: dict[int, int] = {}
    distinct = _measure(document, sizes)
    if sizes.get(id(document), 1) - distinct > MAX_ALIASED_VALUES:
        raise _error("document contains excessive aliasing")


def _measure(document: Any, sizes: dict[int, int]) -> int:
    """Fill in the sizes of all containers, aliases expanded, and return the number of values."""
    if not isinstance(document, dict | list):
        return 1
    distinct = 0
    # Containers whose children are being measured; each comes off the stack a second time then.
    begun: set[int] = set()
    stack = [document]
    while stack:
        container = stack[-1]
        key = id(container)
        children = container.values() if isinstance(container, dict) else container
        if key in sizes:
            stack.pop()
        elif key in begun:
            stack.pop()
            begun.remove(key)
            distinct += 1 + sum(not isinstance(child, dict | list) for child in children)
            sizes[key] = 1 + sum(sizes.get(id(child), 1) for child in children)
        else:
            begun.add(key)
            for child in children:
                if isinstance(child, dict | list):
                    if id(child) in begun:
                        raise _error("anchor value contains itself")
                    stack.append(child)
    return distinct
