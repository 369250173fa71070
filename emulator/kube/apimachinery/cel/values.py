"""The values of expressions: those of JSON, and a few types more."""

from __future__ import annotations

import datetime
import re
from fractions import Fraction
from typing import Any, Final, NamedTuple

from podwire.emulator.base.go.durations import duration_terms

SECOND: Final = 1_000_000_000
_TIME: Final = re.compile(
    r"(\d{4}-\d\d-\d\d)[Tt](\d\d:\d\d:\d\d)(?:\.(\d{1,9})\d*)?([Zz]|[+-]\d\d:\d\d)", re.A
)


def is_int64(value: int) -> bool:
    """Whether an ``int`` can have this value."""
    return -(1 << 63) <= value < 1 << 63


def is_uint64(value: int) -> bool:
    """Whether a ``uint`` can have this value."""
    return 0 <= value < 1 << 64


class CelError(Exception):
    """What an expression meets while it is evaluated; ``&&`` and ``||`` may absorb it."""


class TooMuchWorkError(Exception):
    """An expression takes more steps than it may."""

    def __init__(self, text: str = "operation cancelled: actual cost limit exceeded") -> None:
        super().__init__(text)


class Uint(int):
    """An unsigned integer."""


class Duration(int):
    """Nanoseconds."""


class Timestamp(int):
    """Nanoseconds since 1970."""

    def at(self, zone: datetime.tzinfo = datetime.UTC) -> datetime.datetime:
        """As a date and time, in microseconds; raises CelError outside the years 1 to 9999."""
        epoch = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
        try:
            return (epoch + datetime.timedelta(microseconds=self // 1000)).astimezone(zone)
        except OverflowError:
            raise CelError("timestamp overflow") from None


class TypeName(str):
    """The value of ``type(x)``."""

    __slots__ = ()


class Quantity(Fraction):
    """An amount such as ``500m``."""


class Url(NamedTuple):
    """A URL's parts."""

    scheme: str
    host: str
    path: str
    query: str


class Optional(NamedTuple):
    """A value that may be missing."""

    is_there: bool
    value: Any = None


NOTHING: Final = Optional(False)
_NAMES: Final[dict[type, str]] = {
    bool: "bool", int: "int", Uint: "uint", float: "double", str: "string", bytes: "bytes",
    type(None): "null_type", list: "list", dict: "map", Duration: "google.protobuf.Duration",
    Timestamp: "google.protobuf.Timestamp", TypeName: "type", Optional: "optional_type",
    Quantity: "kubernetes.Quantity", Url: "kubernetes.URL",
}  # fmt: skip
_NUMBERS: Final = (int, Uint, float)


def type_name(value: Any) -> str:
    """``int``, ``string`` and so on; other objects define theirs in ``cel_type``."""
    return _NAMES.get(type(value)) or str(getattr(value, "cel_type", "dyn"))


def equal(a: Any, b: Any) -> bool:
    """``a == b``: numbers compare across types, all others only within theirs."""
    kind = type(a)
    if kind is not type(b):
        return kind in _NUMBERS and type(b) in _NUMBERS and bool(a == b)
    if kind is list:
        return len(a) == len(b) and all(map(equal, a, b, strict=False))
    if kind is dict:
        return a.keys() == b.keys() and all(equal(value, b[key]) for key, value in a.items())
    if kind is Optional:
        return bool(a.is_there == b.is_there) and equal(a.value, b.value)
    return bool(a == b)


def parse_duration(text: str) -> Duration:
    """``1h30m``, ``-1.5s``, ``0``; ValueError for anything else."""
    terms = duration_terms(text)
    total_ns = int(sum(Fraction(number) * unit_ns for number, unit_ns in terms or ()))
    if terms is None or not is_int64(abs(total_ns)):
        raise ValueError(f'time: invalid duration "{text}"')
    return Duration(total_ns)


def format_duration(value: int) -> str:
    """``5400s``, ``1.5s``."""
    whole, rest = divmod(abs(value), SECOND)
    fraction = f".{rest:09d}".rstrip("0") if rest else ""
    return f"{'-' if value < 0 else ''}{whole}{fraction}s"


def parse_timestamp(text: str) -> Timestamp:
    """RFC 3339; ValueError for anything else."""
    match = _TIME.fullmatch(text)
    if match is None:
        raise ValueError(f'parsing time "{text}": cannot parse as RFC 3339')
    zone = "+00:00" if match[4] in "Zz" else match[4]
    found = datetime.datetime.fromisoformat(f"{match[1]}T{match[2]}{zone}")
    seconds = int((found - datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)).total_seconds())
    return Timestamp(seconds * SECOND + int((match[3] or "").ljust(9, "0")))


def format_timestamp(value: Timestamp) -> str:
    """RFC 3339 in UTC."""
    rest = value % SECOND
    fraction = f".{rest:09d}".rstrip("0") if rest else ""
    return f"{value.at():%Y-%m-%dT%H:%M:%S}{fraction}Z"
