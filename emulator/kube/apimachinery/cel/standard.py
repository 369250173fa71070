"""CEL's standard functions, and its string and set extensions."""

from __future__ import annotations

import datetime
import re
import zoneinfo
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.regexp import Regexp, compile_regexp
from podwire.emulator.kube.apimachinery.cel.types import Overload, signature
from podwire.emulator.kube.apimachinery.cel.values import (
    SECOND,
    CelError,
    Duration,
    Optional,
    Timestamp,
    TooMuchWorkError,
    TypeName,
    Uint,
    equal,
    format_duration,
    format_timestamp,
    is_int64,
    is_uint64,
    parse_duration,
    parse_timestamp,
    type_name,
)

if TYPE_CHECKING:
    from collections.abc import Callable

# Characters of a text that an expression makes, more than any object has.
MAX_TEXT: Final = 4 * 1024 * 1024


def text_of(value: Any) -> str:
    """``string(x)``."""
    match value:
        case bool():
            return "true" if value else "false"
        case Duration():
            return format_duration(value)
        case Timestamp():
            return format_timestamp(value)
        case float():
            return f"{value:.15g}" if value.is_integer() and abs(value) < 1e21 else repr(value)
        case bytes():
            try:
                return value.decode()
            except UnicodeDecodeError:
                raise CelError("invalid UTF-8 in bytes, cannot convert to string") from None
    return str(value)


def _int(value: Any) -> int:
    if isinstance(value, str):
        try:
            found = int(value) if re.fullmatch(r"[+-]?\d+", value, re.A) else None
        except ValueError:
            found = None
        if found is None:
            raise CelError(f'strconv.ParseInt: parsing "{value}": invalid syntax')
    elif isinstance(value, Timestamp):
        found = value // SECOND
    else:
        try:
            found = int(value)
        except ValueError, OverflowError:
            raise CelError("integer overflow") from None
    if not is_int64(found):
        raise CelError("integer overflow")
    return found


def _uint(value: Any) -> Uint:
    try:
        found = Uint(value)
    except ValueError, OverflowError:
        raise CelError(f"type conversion error from '{type_name(value)}' to 'uint'") from None
    if not is_uint64(found):
        raise CelError("unsigned integer overflow")
    return found


def _double(value: Any) -> float:
    try:
        return float(value)
    except ValueError:
        raise CelError(f'strconv.ParseFloat: parsing "{value}": invalid syntax') from None


def _bool(value: Any) -> bool:
    if value in (True, "1", "t", "T", "true", "True", "TRUE"):
        return True
    if value in (False, "0", "f", "F", "false", "False", "FALSE"):
        return False
    raise CelError(f'strconv.ParseBool: parsing "{value}": invalid syntax')


def _parsed(parse: Callable[[str], Any]) -> Callable[[Any], Any]:
    def run(value: Any) -> Any:
        if not isinstance(value, str):
            return value
        try:
            return parse(value)
        except ValueError as error:
            raise CelError(str(error)) from None

    return run


def with_regexp(pattern: str, search: Callable[[Regexp], Any]) -> Any:
    """Compile a rule's pattern and call ``search`` with it; raises CelError."""
    try:
        return search(compile_regexp(pattern))
    except UsageError as error:
        raise CelError(str(error)) from None


def _matches(text: str, wanted: str) -> bool:
    return bool(with_regexp(wanted, lambda regexp: regexp.matches(text)))


def _in_zone(get: Callable[[datetime.datetime], int]) -> Callable[..., int]:
    def run(value: Timestamp, zone: str = "UTC") -> int:
        try:
            if found := re.fullmatch(r"([+-]?)(\d\d?):(\d\d)", zone, re.A):
                offset = datetime.timedelta(hours=int(found[2]), minutes=int(found[3]))
                where: datetime.tzinfo = datetime.timezone(-offset if found[1] == "-" else offset)
            else:
                where = zoneinfo.ZoneInfo(zone)
        except zoneinfo.ZoneInfoNotFoundError, ValueError, OSError:
            raise CelError(f"unknown time zone {zone}") from None
        return get(value.at(where))

    return run


_PARTS: Final[dict[str, Callable[[datetime.datetime], int]]] = {
    "getFullYear": lambda t: t.year,
    "getMonth": lambda t: t.month - 1,
    "getDate": lambda t: t.day,
    "getDayOfMonth": lambda t: t.day - 1,
    "getDayOfWeek": lambda t: t.isoweekday() % 7,
    "getDayOfYear": lambda t: t.timetuple().tm_yday - 1,
}
_CLOCK: Final[dict[str, tuple[Callable[[datetime.datetime], int], int]]] = {
    "getHours": (lambda t: t.hour, 3600 * SECOND),
    "getMinutes": (lambda t: t.minute, 60 * SECOND),
    "getSeconds": (lambda t: t.second, SECOND),
    "getMilliseconds": (lambda t: t.microsecond // 1000, 1_000_000),
}


def _index_checked(text: str, *indexes: int) -> None:
    for index in indexes:
        if not 0 <= index <= len(text):
            raise CelError(f"index out of range: {index}")


def _char_at(text: str, index: int) -> str:
    _index_checked(text, index)
    return text[index : index + 1]


def _substring(text: str, start: int, end: int | None = None) -> str:
    end = len(text) if end is None else end
    _index_checked(text, start, end)
    if start > end:
        raise CelError(f"invalid substring range. start: {start}, end: {end}")
    return text[start:end]


def _index_of(text: str, wanted: str, start: int = 0) -> int:
    _index_checked(text, start)
    return text.find(wanted, start)


def _last_index_of(text: str, wanted: str, start: int | None = None) -> int:
    if start is None:
        return text.rfind(wanted)
    _index_checked(text, start)
    return text.rfind(wanted, 0, start + len(wanted))


def _replace(text: str, old: str, new: str, count: int = -1) -> str:
    times = text.count(old) if count < 0 else min(text.count(old), count)
    if len(text) + times * len(new) > MAX_TEXT:
        raise TooMuchWorkError
    return text.replace(old, new, count)


def _split(text: str, separator: str, count: int = -1) -> list[str]:
    if count == 0:
        return []
    if not separator:
        return [*text[: count - 1], text[count - 1 :]] if 0 < count < len(text) else list(text)
    return text.split(separator, count - 1 if count > 0 else -1)


def _join(texts: list[str], separator: str = "") -> str:
    if any(type(each) is not str for each in texts):
        raise CelError("no such overload")
    if sum(map(len, texts)) + len(texts) * len(separator) > MAX_TEXT:
        raise TooMuchWorkError
    return separator.join(texts)


def _ascii(text: str, change: Callable[[str], str]) -> str:
    return "".join(change(each) if each.isascii() else each for each in text)


def _contains_all(a: list[Any], b: list[Any]) -> bool:
    return all(any(equal(x, y) for y in a) for x in b)


def _shown(value: Any) -> str:
    if type(value) is list:
        return f"[{', '.join(map(_shown, value))}]"
    if type(value) is dict:
        inner = sorted(f"{_shown(key)}: {_shown(each)}" for key, each in value.items())
        return f"{{{', '.join(inner)}}}"
    return "null" if value is None else text_of(value)


def _format(text: str, args: list[Any]) -> str:
    """``'%s is %d'.format([a, b])``."""
    left = iter(args)

    def one(match: re.Match[str]) -> str:
        if match[2] == "%":
            return "%"
        value: Any = next(left, left)
        if value is left:
            raise CelError("index out of range for format arguments")
        kind, digits = match[2], int(match[1][1:]) if match[1] else 6
        try:
            match kind:
                case "s":
                    return _shown(value)
                case "d":
                    return str(int(value))
                case "f" | "e":
                    return f"{float(value):.{min(digits, 99)}{kind}}"
                case "b":
                    return f"{int(value):b}"
                case "o":
                    return f"{int(value):o}"
            value = value.encode() if isinstance(value, str) else value
            raw = value.hex() if isinstance(value, bytes) else f"{int(value):x}"
        except TypeError, ValueError, OverflowError:
            raise CelError(f"error during formatting: {kind} clause") from None
        return raw.upper() if kind == "X" else raw

    out = re.sub(r"%(\.\d+)?([%sdfebxXo])", one, text)
    if next(left, left) is not left:
        raise CelError("too many arguments supplied to string.format")
    if len(out) > MAX_TEXT:
        raise TooMuchWorkError
    return out


def _value(optional: Optional) -> Any:
    if not optional.is_there:
        raise CelError("optional.none() dereference")
    return optional.value


def overloads() -> list[Overload]:
    """Return the standard functions and those of the extensions."""
    return [*_standard(), *_strings(), *_sets(), *_optionals(), *_time_accessors()]


def _standard() -> list[Overload]:
    duration, timestamp = _parsed(parse_duration), _parsed(parse_timestamp)
    return [
        *(signature(f"size({each}) int", len) for each in ("string", "bytes", "list<A>", "map")),
        *(signature(f"{each}.size() int", len) for each in ("string", "bytes", "list<A>", "map")),
        signature("type(dyn) type", lambda value: TypeName(type_name(value))),
        signature("dyn(dyn) dyn", lambda value: value),
        signature("string(dyn) string", text_of),
        *(
            signature(f"int({each}) int", _int)
            for each in ("int", "uint", "double", "string", "Timestamp")
        ),
        *(signature(f"uint({each}) uint", _uint) for each in ("int", "uint", "double", "string")),
        *(
            signature(f"double({each}) double", _double)
            for each in ("int", "uint", "double", "string")
        ),
        *(signature(f"bool({each}) bool", _bool) for each in ("bool", "string")),
        signature("bytes(string) bytes", str.encode),
        signature("bytes(bytes) bytes", bytes),
        signature("duration(string) Duration", duration),
        signature("duration(Duration) Duration", duration),
        signature("timestamp(string) Timestamp", timestamp),
        signature("timestamp(Timestamp) Timestamp", timestamp),
        signature("timestamp(int) Timestamp", lambda value: Timestamp(value * SECOND)),
        signature("matches(string, string) bool", _matches),
        signature("string.matches(string) bool", _matches),
        signature("string.startsWith(string) bool", str.startswith),
        signature("string.endsWith(string) bool", str.endswith),
        signature("string.contains(string) bool", str.__contains__),
    ]


def _strings() -> list[Overload]:
    """Return the extension "strings", version 2."""
    return [
        signature("string.charAt(int) string", _char_at),
        signature("string.indexOf(string) int", _index_of),
        signature("string.indexOf(string, int) int", _index_of),
        signature("string.lastIndexOf(string) int", _last_index_of),
        signature("string.lastIndexOf(string, int) int", _last_index_of),
        signature("string.lowerAscii() string", lambda text: _ascii(text, str.lower)),
        signature("string.upperAscii() string", lambda text: _ascii(text, str.upper)),
        signature("string.replace(string, string) string", _replace),
        signature("string.replace(string, string, int) string", _replace),
        signature("string.split(string) list<string>", _split),
        signature("string.split(string, int) list<string>", _split),
        signature("string.substring(int) string", _substring),
        signature("string.substring(int, int) string", _substring),
        signature("string.trim() string", str.strip),
        signature("string.format(list<dyn>) string", _format),
        signature("list<string>.join() string", _join),
        signature("list<string>.join(string) string", _join),
    ]


def _sets() -> list[Overload]:
    return [
        signature("sets.contains(list<A>, list<A>) bool", _contains_all),
        signature(
            "sets.equivalent(list<A>, list<A>) bool",
            lambda a, b: _contains_all(a, b) and _contains_all(b, a),
        ),
        signature(
            "sets.intersects(list<A>, list<A>) bool",
            lambda a, b: any(equal(x, y) for x in a for y in b),
        ),
    ]


def _optionals() -> list[Overload]:
    return [
        signature("optional.of(A) optional<A>", lambda value: Optional(True, value)),
        signature("optional.none() optional<dyn>", lambda: Optional(False)),
        signature(
            "optional.ofNonZeroValue(A) optional<A>",
            lambda value: Optional(True, value) if value else Optional(False),
        ),
        signature("optional<A>.hasValue() bool", lambda optional: optional.is_there),
        signature("optional<A>.value() A", _value),
        signature(
            "optional<A>.orValue(A) A",
            lambda optional, other: optional.value if optional.is_there else other,
        ),
        signature(
            "optional<A>.or(optional<A>) optional<A>",
            lambda optional, other: optional if optional.is_there else other,
        ),
    ]


def _time_accessors() -> list[Overload]:
    found = []
    for name, get in _PARTS.items():
        found.append(signature(f"Timestamp.{name}() int", _in_zone(get)))
        found.append(signature(f"Timestamp.{name}(string) int", _in_zone(get)))
    for name, (get, unit) in _CLOCK.items():
        found.append(signature(f"Timestamp.{name}() int", _in_zone(get)))
        found.append(signature(f"Timestamp.{name}(string) int", _in_zone(get)))
        found.append(signature(f"Duration.{name}() int", _of_duration(unit, name)))
    return found


def _of_duration(unit: int, name: str) -> Callable[[Duration], int]:
    def run(value: Duration) -> int:
        whole = int(value / unit) if abs(value) < 1 << 52 else value // unit
        return whole % 1000 if name == "getMilliseconds" else whole

    return run
