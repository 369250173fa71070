"""Types as the checker knows them, and the signatures of functions."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_WORD: Final = re.compile(r"[\w.]+|[<>(),]")


class Type(NamedTuple):
    """``name`` is that of values.type_name, ``params`` are those of lists, maps and optionals.

    An object has ``fields``; ``A`` represents any one type within a signature.
    """

    name: str
    params: tuple[Type, ...] = ()
    fields: Mapping[str, Type] | None = None

    def __str__(self) -> str:
        if not self.params:
            return self.name
        return f"{self.name}({', '.join(map(str, self.params))})"


DYN: Final = Type("dyn")
BOOL: Final = Type("bool")
INT: Final = Type("int")
STRING: Final = Type("string")
NULL: Final = Type("null_type")
_SHORT: Final = {
    "Duration": "google.protobuf.Duration", "Timestamp": "google.protobuf.Timestamp",
    "Quantity": "kubernetes.Quantity", "URL": "kubernetes.URL", "IP": "net.IP", "CIDR": "net.CIDR",
    "Format": "kubernetes.NamedFormat", "optional": "optional_type",
    "PatchKeys": "kubernetes.JSONPatchKeys",
    **{
        each: f"kubernetes.authorization.{each}"
        for each in ("Authorizer", "PathCheck", "GroupCheck", "ResourceCheck", "Decision")
    },
}  # fmt: skip
# The namespace prefixes of some functions.
_NAMESPACES: Final = ("sets.", "optional.", "format.", "ip.")


class Overload(NamedTuple):
    """One form of a function; a member is called on its first parameter."""

    name: str
    is_member: bool
    params: tuple[Type, ...]
    result: Type
    run: Callable[..., Any]


def signature(text: str, run: Callable[..., Any]) -> Overload:
    """Read ``string.startsWith(string) bool`` or ``size(string) int``."""
    words = _WORD.findall(text)
    at = 0

    def type_of() -> Type:
        nonlocal at
        name = words[at]
        at += 1
        params: list[Type] = []
        if at < len(words) and words[at] == "<":
            while words[at] != ">":
                at += 1
                params.append(type_of())
            at += 1
        return Type(_SHORT.get(name, name), tuple(params))

    target: list[Type] = []
    head = text[: text.index("(")]
    if "." in head and not head.startswith(_NAMESPACES):
        receiver, _, name = head.rpartition(".")
        words = _WORD.findall(receiver)
        target = [type_of()]
        words, at = _WORD.findall(text[len(head) :]), 0
    else:
        name, at = words[0], 1
    params: list[Type] = []
    while words[at] != ")":
        at += 1
        if words[at] != ")":
            params.append(type_of())
    at += 1
    return Overload(name, bool(target), (*target, *params), type_of(), run)


# Types whose values are never null, so that comparing them with it is a mistake.
_PLAIN: Final = frozenset(
    ("int", "uint", "double", "bool", "string", "bytes", "list", "map", "type")
)


def fits(wanted: Type, given: Type, bound: dict[str, Type]) -> bool:
    """Whether a value of a type can be a parameter; ``bound`` is what ``A`` represents."""
    if "dyn" in (wanted.name, given.name):
        return True
    if wanted.name == "A":
        known = bound.setdefault("A", given)
        if NULL in (known, given) and not _PLAIN & {known.name, given.name}:
            return True
        # An empty list may become one of anything.
        if known.name in ("dyn", given.name) and all(each == DYN for each in known.params):
            bound["A"] = given
        return fits(known, given, {})
    if wanted.name == "map" and given.fields is not None:
        return True
    if wanted.name != given.name:
        return False
    return all(fits(a, b, bound) for a, b in zip(wanted.params, given.params, strict=False))


def resolved(result: Type, bound: dict[str, Type]) -> Type:
    """A result with what ``A`` represents."""
    if result.name == "A":
        return bound.get("A", DYN)
    return result._replace(params=tuple(resolved(each, bound) for each in result.params))


def common(a: Type, b: Type) -> Type:
    """The type of a value that is one of two."""
    return a if a == b else DYN
