"""A case, as values.

Texts may have placeholders, which each server's run fills in: ``$TAG`` (the namespace, and the
prefix of names outside it), ``$UID`` and ``$VERSION`` of the target, ``$STALE`` (an older
resourceVersion) and ``$CONTINUE`` (the token after a first page of one object).
"""

from __future__ import annotations

import copy
import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import yaml

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.generated.requests.kinds import Kind

Object = dict[str, Any]
Pairs = tuple[tuple[str, str], ...]

# The value of an edit that removes its field.
ABSENT: Final = "$ABSENT"
JSON: Final = "application/json"
PATCH_TYPES: Final = {
    "merge-patch": "application/merge-patch+json",
    "strategic-patch": "application/strategic-merge-patch+json",
    "json-patch": "application/json-patch+json",
    "apply": "application/apply-patch+yaml",
}
_FIXED_TEXTS: Final = {"empty": "", "null": "null", "list": "[]", "object": "{}", "text": "hello"}
BROKEN_SYNTAXES: Final = (*_FIXED_TEXTS, "truncated", "duplicate")


class Edit(NamedTuple):
    """Sets the field at a dotted path."""

    path: str
    value: Any


def edited(base: Object, edits: Iterable[Edit]) -> Object:
    """Return a changed copy."""
    result = copy.deepcopy(base)
    for path, value in edits:
        *parents, last = path.split(".")
        holder = result
        for key in parents:
            if not isinstance(holder.get(key), dict):
                holder[key] = {}
            holder = holder[key]
        if value == ABSENT:
            holder.pop(last, None)
        else:
            holder[last] = copy.deepcopy(value)
    return result


@dataclass(frozen=True)
class Body:
    """``base``, or what a GET of ``read_from`` returns, with edits."""

    base: Object
    edits: tuple[Edit, ...] = ()
    read_from: str = ""
    # "json", "yaml", or one of ``BROKEN_SYNTAXES``.
    syntax: str = "json"
    is_json_patch: bool = False

    def text(self, read: Object | None = None) -> str:
        """Return the body as it is sent."""
        value: Any = edited(read or self.base, self.edits)
        if self.is_json_patch:
            value = [_operation(edit) for edit in self.edits]
        text = json.dumps(value)
        match self.syntax:
            case "yaml":
                return yaml.safe_dump(value)
            case "truncated":
                return text[:-1]
            case "duplicate":
                return text.replace('"name": ', '"name": "first", "name": ', 1)
        return _FIXED_TEXTS.get(self.syntax, text)


def _operation(edit: Edit) -> Object:
    path = "/" + edit.path.replace(".", "/")
    if edit.value == ABSENT:
        return {"op": "remove", "path": path}
    return {"op": "add", "path": path, "value": edit.value}


@dataclass(frozen=True)
class Request:
    """``headers`` replace the defaults, and an empty value removes a header."""

    method: str
    path: str
    body: Body | None = None
    query: Pairs = ()
    content_type: str = JSON
    headers: Pairs = ()

    @property
    def may_stream(self) -> bool:
        """Whether either server could take it for a watch."""
        return self.method == "GET" and ("/watch/" in self.path or "watch" in dict(self.query))


@dataclass(frozen=True)
class Case:
    """One request, and what precedes it."""

    seed: int
    kind: Kind
    verb: str
    subresource: str
    fixtures: tuple[Request, ...]
    # Named sequences of an administrator's requests.
    prelude: tuple[tuple[str, tuple[Request, ...]], ...]
    request: Request
    # The request is for a collection that also has the objects of other cases.
    is_shared: bool
    # The rule of the user's role; None for an administrator.
    rule: Object | None
    # "warn" or "deny" selects a policy of ``cluster.yaml``.
    policy: str

    @property
    def action(self) -> str:
        """The verb with the subresource."""
        return f"{self.verb} /{self.subresource}" if self.subresource else self.verb
