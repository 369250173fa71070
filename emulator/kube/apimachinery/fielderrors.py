"""Field errors of validation (apimachinery/pkg/util/validation/field/errors.go)."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.objects import dump_json

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

# Messages for many fields (apimachinery/pkg/api/validation/generic.go, objectmeta.go).
NEGATIVE: Final = "must be greater than or equal to 0"
IMMUTABLE: Final = "field is immutable"
NOT_AN_IP: Final = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
NOT_A_CIDR: Final = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"


class ErrorKind(enum.Enum):
    """(reason in ``status.details.causes``, words in the message)."""

    REQUIRED = ("FieldValueRequired", "Required value")
    INVALID = ("FieldValueInvalid", "Invalid value")
    NOT_FOUND = ("FieldValueNotFound", "Not found")
    DUPLICATE = ("FieldValueDuplicate", "Duplicate value")
    NOT_SUPPORTED = ("FieldValueNotSupported", "Unsupported value")
    FORBIDDEN = ("FieldValueForbidden", "Forbidden")
    TOO_LONG = ("FieldValueTooLong", "Too long")
    TOO_MANY = ("FieldValueTooMany", "Too many")
    INTERNAL = ("InternalError", "Internal error")


_SHOWS_VALUE = (
    ErrorKind.INVALID, ErrorKind.NOT_FOUND, ErrorKind.DUPLICATE, ErrorKind.NOT_SUPPORTED,
    ErrorKind.TOO_MANY,
)  # fmt: skip


class Text(str):
    """A bad value already in Go's notation: printed as it is, not quoted."""

    __slots__ = ()


def as_json(value: Any) -> Text:
    """A bad value that is a list or a struct."""
    return Text(dump_json(value).decode())


class FieldError(NamedTuple):
    """One finding: where, what kind, the bad value (None: not shown), and why."""

    field: str
    kind: ErrorKind
    value: Any
    detail: str

    def body(self) -> str:
        """The message without the field's path."""
        words = self.kind.value[1]
        shown = self.kind in _SHOWS_VALUE
        if shown:
            words += f": {_show(self.value)}"
        return f"{words}: {self.detail}" if self.detail else words

    def __str__(self) -> str:
        return f"{self.field}: {self.body()}"


def _show(value: Any) -> str:
    if value is None:
        return "null"
    if isinstance(value, Text):
        return str(value)
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        return quote(value)
    return str(value)


def required(field: str, detail: str = "") -> FieldError:
    """A value that must be there."""
    return FieldError(field, ErrorKind.REQUIRED, None, detail)


def invalid(field: str, value: Any, detail: str) -> FieldError:
    """A value that is wrong, with the reason."""
    return FieldError(field, ErrorKind.INVALID, value, detail)


def checked(field: str, value: Any, check: Callable[[Any], list[str]]) -> list[FieldError]:
    """One error for each thing that ``check`` (of ``names``) finds wrong with a value."""
    return [invalid(field, value, text) for text in check(value)]


def required_checked(field: str, value: Any, check: Callable[[Any], list[str]]) -> list[FieldError]:
    """Validate like ``checked``, but report an empty value as missing."""
    return checked(field, value, check) if value else [required(field)]


def not_found(field: str, value: Any) -> FieldError:
    """A reference to something that is not there."""
    return FieldError(field, ErrorKind.NOT_FOUND, value, "")


def duplicate(field: str, value: Any) -> FieldError:
    """A value that must be unique."""
    return FieldError(field, ErrorKind.DUPLICATE, value, "")


def not_supported(field: str, value: Any, known: tuple[str, ...]) -> FieldError:
    """A value outside an enumeration; ``known`` is printed in its order."""
    listed = ", ".join(quote(k) for k in known)
    return FieldError(field, ErrorKind.NOT_SUPPORTED, value, f"supported values: {listed}")


def one_of(field: str, value: Any, known: tuple[str, ...]) -> list[FieldError]:
    """Validate an enumeration."""
    return [] if value in known else [not_supported(field, value, known)]


def optional_one_of(field: str, value: Any, known: tuple[str, ...]) -> list[FieldError]:
    """Validate an enumeration that may be unset."""
    return [] if value is None else one_of(field, value, known)


def required_one_of(field: str, value: Any, known: tuple[str, ...]) -> list[FieldError]:
    """Validate an enumeration, and report an empty value as missing."""
    return one_of(field, value, known) if value else [required(field)]


def forbidden(field: str, detail: str) -> FieldError:
    """A field that may not be set here."""
    return FieldError(field, ErrorKind.FORBIDDEN, None, detail)


def internal(field: str, detail: str) -> FieldError:
    """A value that could not be checked."""
    return FieldError(field, ErrorKind.INTERNAL, None, detail)


def too_long(field: str, limit: int) -> FieldError:
    """A value over its limit."""
    return FieldError(field, ErrorKind.TOO_LONG, None, f"may not be more than {limit} bytes")


def too_many(field: str, size: int, limit: int) -> FieldError:
    """A list or map with more members than it may have."""
    return FieldError(field, ErrorKind.TOO_MANY, size, f"must have at most {limit} items")


def dotted(path: Iterable[str | int]) -> str:
    """Return the path of a field as errors show it: ``spec.ports[0].name``."""
    steps = (f"[{step}]" if isinstance(step, int) else f".{step}" for step in path)
    return "".join(steps).removeprefix(".")
