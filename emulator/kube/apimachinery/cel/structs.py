"""Objects that expressions construct: ``Object{spec: Object.spec{replicas: 3}}``, ``JSONPatch{…}``.

Only mutation expressions can construct them.  A field's type is named by its path from the root;
field names are validated when the object is merged into another.

Source: k8s.io/apiserver/pkg/cel/{mutation,library/jsonpatch.go}.
"""

from __future__ import annotations

import base64
import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Final

from podwire.emulator.kube.apimachinery.cel.standard import MAX_TEXT
from podwire.emulator.kube.apimachinery.cel.types import DYN, STRING, Overload, Type, signature
from podwire.emulator.kube.apimachinery.cel.values import (
    CelError,
    Duration,
    Optional,
    Timestamp,
    TooMuchWorkError,
    Uint,
    equal,
    format_duration,
    format_timestamp,
    type_name,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.cel.program import Budget

    # The type of a name in front of ``{…}``; None for an unknown one.
    StructTypes = Callable[[str], Type | None]

OBJECT: Final = "Object"
PATCH: Final = "JSONPatch"
# Lists and maps within each other; the largest definitions of custom resources have 40.
MAX_NESTED: Final = 100


class _AnyField(dict[str, Type]):
    """The fields of an object whose schema is not known."""

    def __contains__(self, name: object) -> bool:
        return True

    def __missing__(self, name: str) -> Type:
        return DYN


_ANY_FIELD: Final = _AnyField()
_PATCH_FIELDS: Final = {"op": STRING, "path": STRING, "from": STRING, "value": DYN}


def no_structs(name: str) -> Type | None:
    """Most expressions only validate."""
    return None


def patch_structs(name: str) -> Type | None:
    """``Object``, the types of its fields, and ``JSONPatch``."""
    if name == PATCH:
        return Type(PATCH, (), _PATCH_FIELDS)
    if name == OBJECT or name.startswith(f"{OBJECT}."):
        return Type(name, (), _ANY_FIELD)
    return None


@dataclass(frozen=True, slots=True, eq=False)
class Struct:
    """A value of one of these types."""

    cel_type: str
    fields: dict[str, Any]

    def cel_has(self, name: str) -> bool:
        """``has(x.name)``."""
        return name in self.fields

    def cel_member(self, name: str) -> Any:
        """``x.name``."""
        if name in self.fields:
            return self.fields[name]
        if self.cel_type == PATCH:
            return None if name == "value" else ""
        raise CelError(f"no such key: {name}")

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Struct) or self.cel_type != other.cel_type:
            return False
        return equal(self.fields, other.fields)

    __hash__ = None  # type: ignore[assignment]


@dataclass(frozen=True, slots=True)
class PatchKeys:
    """The value of ``jsonpatch``, which has the function ``escapeKey``."""

    cel_type: ClassVar[str] = "kubernetes.JSONPatchKeys"


def _escape_key(_: PatchKeys, key: str) -> str:
    found = key.replace("~", "~0").replace("/", "~1")
    if len(found) > MAX_TEXT:
        raise TooMuchWorkError
    return found


def overloads() -> list[Overload]:
    """All of them."""
    return [signature("PatchKeys.escapeKey(string) string", _escape_key)]


class _Writer:
    """Converts a value to JSON, and records objects whose path differs from their type name."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._remaining = MAX_TEXT
        self.misplaced: list[str] = []

    def write(self, value: Any, path: str, depth: int = 0) -> Any:
        # The same part can occur in many places, so what is small can become large here.
        self._budget.take(1)
        if depth > MAX_NESTED:
            raise CelError(f"lists and maps are nested more than {MAX_NESTED} levels deep")
        if isinstance(value, Struct):
            if path and value.cel_type != path:
                self.misplaced.append(
                    f'unexpected type name "{value.cel_type}", expected "{path}", which matches '
                    "field name path from root Object type"
                )
            return {
                self._text(name): self.write(each, path and f"{path}.{name}", depth + 1)
                for name, each in value.fields.items()
            }
        if type(value) is list:
            return [self.write(each, path, depth + 1) for each in value]
        if type(value) is dict:
            if odd := next((key for key in value if type(key) is not str), None):
                raise CelError(f'map key "{odd}" is of type {type_name(odd)}, not string')
            return {
                self._text(key): self.write(each, path, depth + 1) for key, each in value.items()
            }
        return self._scalar(value)

    def _text(self, text: str) -> str:
        self._remaining -= len(text)
        if self._remaining < 0:
            raise TooMuchWorkError(f"the expression produces more than {MAX_TEXT} characters")
        return text

    def _scalar(self, value: Any) -> Any:
        match value:
            case None | bool():
                return value
            case Duration():
                return format_duration(value)
            case Timestamp():
                return format_timestamp(value)
            case Uint():
                return int(value)
            case int():
                return value
            case float() if math.isfinite(value):
                return value
            case str() if type(value) is str:
                return self._text(value)
            case bytes():
                return self._text(base64.b64encode(value).decode())
        kind = "optional_type" if type(value) is Optional else type_name(value)
        raise CelError(f"a value of type '{kind}' cannot be converted to JSON")


def to_json(value: Any, budget: Budget) -> Any:
    """What a value is in an object; CelError or TooMuchWorkError.

    ValueError if it is an object whose parts are not at the paths that their types name.
    """
    writer = _Writer(budget)
    found = writer.write(value, value.cel_type if isinstance(value, Struct) else "")
    if writer.misplaced:
        raise ValueError("\n".join(writer.misplaced))
    return found
