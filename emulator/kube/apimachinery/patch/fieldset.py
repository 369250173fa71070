"""Sets of fields, as ``fieldsV1`` writes them (structured-merge-diff, fieldpath).

A set is a tree.  Its keys are ``f:name`` for a member, ``k:{"name":"c"}`` for an item of a keyed
list, and ``v:"x"`` for an item of a set.  A node without children is in the set; one with children
is in it only if it has the key ``.``.  This set has the labels and the label app, but not metadata:

    {"f:metadata": {"f:labels": {".": {}, "f:app": {}}}}

Results share nodes with the arguments, which never change.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import dump_json

if TYPE_CHECKING:
    from collections.abc import Iterator

Fields = dict[str, Any]
Path = tuple[str, ...]
SELF: Final = "."


def opened(node: Any) -> Fields:
    """Return a node with its ``.`` spelled out.  Earlier releases stored any value as a node."""
    return node if node and isinstance(node, dict) else {SELF: {}}


def put(fields: Fields, key: str, node: Fields) -> None:
    """Store an opened node, in place; an empty one removes the key."""
    if not node:
        fields.pop(key, None)
    else:
        fields[key] = {} if len(node) == 1 and SELF in node else node


def union(one: Fields, other: Fields) -> Fields:
    """Return the fields of either set."""
    out = {**one}
    for key, node in other.items():
        if key not in one:
            out[key] = node
        elif one[key] != node:
            put(out, key, union(opened(one[key]), opened(node)))
    return out


def difference(one: Fields, other: Fields) -> Fields:
    """Return the fields that only the first set has; that set itself if it loses none."""
    out = one
    for key, node in other.items():
        if key in one:
            before = opened(one[key])
            after = {} if one[key] == node else difference(before, opened(node))
            if after is not before:
                out = {**one} if out is one else out
                put(out, key, after)
    return out


def intersection(one: Fields, other: Fields) -> Fields:
    """Return the fields of both sets."""
    return difference(one, difference(one, other))


def paths(fields: Fields) -> Iterator[Path]:
    """Yield the fields in upstream's order, in which each level precedes the deeper ones."""
    keys = sorted(key for key in fields if key != SELF)
    yield from ((key,) for key in keys if SELF in opened(fields[key]))
    for key in keys:
        yield from ((key, *rest) for rest in paths(opened(fields[key])))


def canonical(sent: Any) -> Fields:
    """Return a client's set with the keys spelled as ours; ValueError if it is none."""
    if not isinstance(sent, dict):
        raise ValueError("expected an object")
    out: Fields = {}
    for key, node in sent.items():
        prefix, rest = key[:2], key[2:]
        if key == SELF:
            out[key] = {}
        elif prefix == "f:":
            put(out, key, opened(canonical(node)))
        elif prefix in ("k:", "v:", "i:"):
            value = json.loads(rest)
            if prefix == "k:":
                value = dict(sorted(_as_keys(value).items()))
            put(out, prefix + dump_json(value).decode(), opened(canonical(node)))
        elif prefix[1:] != ":":  # other prefixes are reserved for later releases
            raise ValueError(f"missing colon: {key}")
    return out


def _as_keys(value: Any) -> dict[str, Any]:
    if isinstance(value, dict):
        return value
    raise ValueError("expected the keys of an item")


def text(path: Path) -> str:
    """Return a path as messages show it: ``.spec.containers[name="c"].image``."""
    out = ""
    for element in path:
        kind, _, rest = element.partition(":")
        if kind == "f":
            out += f".{rest}"
        elif kind == "k":
            keys = json.loads(rest).items()
            out += f"[{','.join(f'{key}={dump_json(each).decode()}' for key, each in keys)}]"
        else:
            out += f"[={rest}]"
    return out
