"""Converts between a URL's query and typed options, by the rules of Kubernetes' parameter codec.

An options type is a NamedTuple or a frozen dataclass whose fields all have defaults.  The field
``grace_period_seconds`` is the parameter ``gracePeriodSeconds``, and its annotation selects the
conversion.  As upstream, unknown parameters are ignored, and the first of repeated ones counts.

Source: k8s.io/apimachinery pkg/runtime/conversion.go.
"""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast, get_type_hints

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.status import bad_request

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from multidict import MultiMapping

_INTEGER: Final = re.compile(r"[+-]?[0-9]+")
_INT64_LIMIT: Final = 1 << 63
# The digits of that limit.
_MAX_DIGITS: Final = 19
# Abbreviations that keep their capitals in a parameter's name.
_WORDS: Final = {"tls": "TLS"}


def _text(values: list[str]) -> str:
    return values[0]


def _boolean(values: list[str]) -> bool:
    """Parse a flag: everything but "0" and "false" in any case is true, also an empty value."""
    return values[0].lower() not in ("0", "false")


def _integer(values: list[str]) -> int:
    text = values[0]
    if not _INTEGER.fullmatch(text):
        raise bad_request(f"strconv.ParseInt: parsing {quote(text)}: invalid syntax")
    digits = text.lstrip("+-").lstrip("0")[: _MAX_DIGITS + 1]
    number = int(digits or 0) * (-1 if text[0] == "-" else 1)
    if not -_INT64_LIMIT <= number < _INT64_LIMIT:
        raise bad_request(f"strconv.ParseInt: parsing {quote(text)}: value out of range")
    return number


def _number(values: list[str]) -> float:
    try:
        return float(values[0])
    except ValueError:
        text = f"strconv.ParseFloat: parsing {quote(values[0])}: invalid syntax"
        raise bad_request(text) from None


_CONVERSIONS: Final[dict[object, Callable[[list[str]], object]]] = {
    str: _text,
    str | None: _text,
    bool: _boolean,
    bool | None: _boolean,
    int: _integer,
    int | None: _integer,
    float: _number,
    tuple[str, ...]: tuple,
}


class _Parameter(NamedTuple):
    field: str
    convert: Callable[[list[str]], object]
    default: object


@functools.cache
def _defaults(kind: Any) -> object:
    """Return the options of an empty query, which all requests can share."""
    return kind()


@functools.cache
def _parameters(kind: Any) -> dict[str, _Parameter]:
    """Return the parameters of an options type, by their names in a query."""
    defaults, found = _defaults(kind), {}
    for field, annotation in get_type_hints(kind).items():
        first, *others = field.rstrip("_").split("_")
        name = first + "".join(_WORDS.get(word) or word.capitalize() for word in others)
        found[name] = _Parameter(field, _CONVERSIONS[annotation], getattr(defaults, field))
    return found


def decode[T](kind: type[T], query: MultiMapping[str]) -> T:
    """Return the options in a query; raises StatusError 400 for a value of the wrong type."""
    if not query:
        return cast("T", _defaults(cast("Hashable", kind)))
    values = {
        parameter.field: parameter.convert(query.getall(name))
        for name, parameter in _parameters(cast("Hashable", kind)).items()
        if name in query
    }
    return kind(**values)


def members(options: object) -> dict[str, Any]:
    """Return the options that differ from their defaults, as the members of a JSON object."""
    found = {}
    for name, parameter in _parameters(cast("Hashable", type(options))).items():
        if (value := getattr(options, parameter.field)) != parameter.default:
            found[name] = list(value) if isinstance(value, tuple) else value
    return found
