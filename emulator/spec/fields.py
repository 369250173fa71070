"""Reads and checks the fields of a mapping in the cluster file.

Every read also declares the field's type, default and range.  ``schema.py`` records these
declarations to generate the JSON Schema.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, Protocol

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import TERM_PATTERN, parse_duration_s
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable


# The ``where`` of the file's top-level mapping.
TOP: Final = "cluster file"
# The syntax of values, for editors; the parsers also check their ranges.
IP_PATTERN: Final = r"[0-9]{1,3}(\.[0-9]{1,3}){3}"
PREFIX_PATTERN: Final = rf"{IP_PATTERN}(/[0-9]+)?"
_DURATION_PATTERN: Final = rf"0|\+?({TERM_PATTERN})+"
_NO_LIMIT: Final = 1 << 63


class Recorder(Protocol):
    """Receives what the readers of the cluster file declare."""

    def field(self, where: str, name: str, keywords: dict[str, Any]) -> None:
        """The mapping ``where`` has this field, with these JSON Schema keywords."""

    def complete(self, where: str) -> None:
        """The mapping ``where`` has no other fields."""


# Set only while the schema is generated.
RECORDER: Final[ContextVar[Recorder | None]] = ContextVar("recorder", default=None)


class Fields:
    """A mapping in the cluster file.

    Its methods return a field's value, or raise UsageError with the field's path.  After all fields
    are read, ``refuse_unknown`` raises UsageError if the mapping has others.
    """

    def __init__(
        self, value: object, where: str, hint: Callable[[str], str] = lambda name: ""
    ) -> None:
        """``hint`` returns the end of the error about an unknown field, or ""."""
        if value is None:
            value = {}
        if not isinstance(value, dict):
            raise UsageError(f"{where}: expected a mapping, found {type_name(value)}")
        self._value: dict[Any, Any] = value
        self._where = where
        self._hint = hint
        self._known: list[str] = []

    def path(self, name: str) -> str:
        """The field's path in the file, such as ``network.podCIDR``."""
        return f"{self._where}.{name}" if self._where != TOP else name

    def __contains__(self, name: str) -> bool:
        return self._value.get(name) is not None

    def names(self) -> list[str]:
        """The names of all fields, for a mapping with user-defined keys."""
        for name in self._value:
            if not isinstance(name, str):
                raise UsageError(
                    f"{self.path(str(name))}: expected a string, found {type_name(name)}"
                )
        return list(self._value)

    def declare(self, name: str, **keywords: Any) -> None:
        """Add JSON Schema keywords to a field whose value the caller checks; this checks nothing.

        A ``pattern`` must match the whole value.  ``required=True`` makes the field mandatory.
        """
        if (recorder := RECORDER.get()) is not None:
            recorder.field(self._where, name, keywords)

    def get(self, name: str, default: Any) -> Any:
        """The value, or ``default`` if it is absent or null."""
        if name not in self._known:
            self._known.append(name)
        self.declare(name, default=default)
        value = self._value.get(name)
        return default if value is None else value

    def text(self, name: str, default: str) -> str:
        value = self.get(name, default)
        self.declare(name, type="string")
        if not isinstance(value, str):
            hint = "" if isinstance(value, dict | list) else "; put it in quotes"
            raise UsageError(
                f"{self.path(name)}: expected a string, found {type_name(value)}{hint}"
            )
        return value

    def choice(self, name: str, default: str, known: tuple[str, ...]) -> str:
        """One of ``known``; the comparison is case-sensitive."""
        value = self.text(name, default)
        self.declare(name, enum=known)
        if value not in known:
            raise UsageError(f"{self.path(name)}: {value!r} is not one of {', '.join(known)}")
        return value

    def boolean(self, name: str, default: bool) -> bool:
        value = self.get(name, default)
        self.declare(name, type="boolean")
        if not isinstance(value, bool):
            raise UsageError(f"{self.path(name)}: expected true or false, found {type_name(value)}")
        return value

    def seconds(self, name: str, default: float, low: float) -> float:
        """A duration as in Kubernetes, ``1m30s``, of at least ``low`` seconds."""
        value = self.get(name, f"{default:g}s")
        # The only number that is a duration is 0.
        self.declare(name, type=("string", "integer"), pattern=_DURATION_PATTERN)
        self.declare(name, minimum=0, maximum=0)
        if name not in self:
            return default

        seconds = parse_duration_s(str(value))
        if seconds is None and parse_duration_s(f"{value}s") and str(value)[-1].isdigit():
            raise UsageError(
                f"{self.path(name)}: {value!r} is not a duration: the unit is missing, as in "
                f"{value}s"
            )
        if seconds is None or seconds < low:
            least = f" of at least {low:g}s" if low else ""
            raise UsageError(f"{self.path(name)}: {value!r} is not a duration{least}, such as 90s")
        return seconds

    def whole_seconds(self, name: str, default: int, low: int, high: int) -> int:
        """A duration from ``low`` to ``high`` seconds, for a protocol that counts in seconds."""
        seconds = self.seconds(name, default, low)
        if seconds > high or seconds != int(seconds):
            raise UsageError(
                f"{self.path(name)}: must be whole seconds between {low}s and {high}s, "
                f"got {seconds:g}s"
            )
        return int(seconds)

    def number(self, name: str, default: int, low: int = -_NO_LIMIT, high: int = _NO_LIMIT) -> int:
        """An integer from ``low`` to ``high``, inclusive."""
        value = self.get(name, default)
        self.declare(name, type="integer")
        if low > -_NO_LIMIT:
            self.declare(name, minimum=low)
        if high < _NO_LIMIT:
            self.declare(name, maximum=high)
        if not isinstance(value, int) or isinstance(value, bool):
            raise UsageError(f"{self.path(name)}: expected a number, found {type_name(value)}")
        if not low <= value <= high:
            raise UsageError(f"{self.path(name)}: must be between {low} and {high}, got {value}")
        return value

    def ports(self, name: str, default: str) -> tuple[int, int]:
        """An inclusive port range above the well-known ports."""
        text = self.text(name, default)
        self.declare(name, pattern="[0-9]+-[0-9]+")
        first, dash, last = text.partition("-")
        if not (dash and first.isdecimal() and last.isdecimal()):
            raise UsageError(f"{self.path(name)}: {text!r} is not a range (expected {default})")
        low, high = int(first), int(last)
        if not 1024 <= low <= high <= 65535:
            raise UsageError(
                f"{self.path(name)}: {text!r} must be a non-empty range within 1024-65535"
            )
        return low, high

    def prefix(self, name: str, default: str) -> Prefix:
        self.declare(name, pattern=PREFIX_PATTERN)
        return self._parsed(name, Prefix.parse, self.text(name, default))

    def ip(self, name: str, default: int) -> int:
        self.declare(name, pattern=IP_PATTERN)
        return self._parsed(name, parse_ip, self.text(name, format_ip(default)))

    def interface(self, name: str, default_ip: int, default_length: int) -> tuple[int, int]:
        """An address with an optional prefix length: ``10.0.0.7`` or ``10.0.0.7/20``."""
        self.declare(name, pattern=PREFIX_PATTERN)
        address, slash, length = self.text(name, format_ip(default_ip)).partition("/")
        ip = self._parsed(name, parse_ip, address)
        if not slash:
            return ip, default_length
        if not (length.isascii() and length.isdigit() and 1 <= int(length) <= 30):
            raise UsageError(f"{self.path(name)}: /{length} is not a prefix length from /1 to /30")
        return ip, int(length)

    def _parsed[T](self, name: str, parse: Callable[[str], T], text: str) -> T:
        try:
            return parse(text)
        except UsageError as error:
            raise UsageError(f"{self.path(name)}: {error}") from None

    def mapping(self, name: str) -> Fields | None:
        """A nested mapping, or None."""
        value = self.get(name, None)
        self.declare(name, type="object")
        return None if value is None else Fields(value, self.path(name))

    def overridden(self, name: str, overrides: object) -> Fields:
        """A nested mapping, in which the fields of ``overrides`` replace those of the file."""
        where = self.path(name)
        in_file = Fields(self.get(name, {}), where)
        given = Fields(dict(overrides) if isinstance(overrides, Mapping) else overrides, where)
        return Fields(in_file._value | given._value, where)

    def refuse_unknown(self) -> None:
        """Raise UsageError if the mapping has a field that was not read."""
        if (recorder := RECORDER.get()) is not None:
            recorder.complete(self._where)
        for name in self._value:
            if name not in self._known:
                raise UsageError(
                    f"{self.path(str(name))}: unknown field (known: {', '.join(self._known)})"
                    + (self._hint(str(name)) or suggestion(str(name), self._known))
                )


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return the end of an error message that names a similar known name, or ""."""
    from difflib import get_close_matches

    by_lower = {each.lower(): each for each in known}
    close = get_close_matches(name.lower(), by_lower, n=1)
    return f"; did you mean {by_lower[close[0]]}?" if close else ""


def type_name(value: object) -> str:
    """The type of a value of the file, as error messages call it."""
    return {dict: "a mapping", list: "a list", str: "a string", bool: "a boolean"}.get(
        type(value), f"{value!r}"
    )
