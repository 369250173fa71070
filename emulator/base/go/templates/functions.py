"""The predefined functions of Go's templates.  Each raises ValueError for wrong arguments."""

from __future__ import annotations

import json
import operator
import re
from functools import partial
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

# Widths and precisions have at most three digits.
_DIRECTIVE: Final = re.compile(r"%([-+0 ]*\d{0,3}(?:\.\d{1,3})?)(.?)", re.DOTALL)
_GO_TYPES: Final = {bool: "bool", int: "int64", float: "float64", str: "string"}


def go_text(value: Any) -> str:
    """Return a value as ``%v`` prints it."""
    match value:
        case None:
            return "<nil>"
        case bool():
            return str(value).lower()
        case float() if value.is_integer():
            return str(int(value))
        case dict():
            pairs = " ".join(f"{key}:{go_text(value[key])}" for key in sorted(value))
            return f"map[{pairs}]"
        case list() | tuple():
            return f"[{' '.join(map(go_text, value))}]"
    return str(value)


def _print(*values: Any) -> str:
    """Join values, with a space between two of which neither is a string."""
    text = ""
    for at, value in enumerate(values):
        if at and not isinstance(value, str) and not isinstance(values[at - 1], str):
            text += " "
        text += go_text(value)
    return text


def _printf(format_: Any, *values: Any) -> str:
    if not isinstance(format_, str):
        raise ValueError("the format is not a string")
    unused = list(values)

    def substitute(directive: re.Match[str]) -> str:
        flags, verb = directive.groups()
        if verb == "%":
            return "%"
        return _format(flags, verb, unused.pop(0)) if unused else f"%!{verb}(MISSING)"

    text = _DIRECTIVE.sub(substitute, format_)
    return text + (f"%!(EXTRA {', '.join(map(_with_type, unused))})" if unused else "")


def _format(flags: str, verb: str, value: Any) -> str:
    """Return the text of one directive."""
    match verb, value:
        case ("v", _) | ("s", str() | dict() | list()) | ("t", bool()):
            return f"%{flags}s" % go_text(value)
        case "q", str():
            return f"%{flags}s" % json.dumps(value, ensure_ascii=False)
        case ("d" | "x" | "X" | "o", int()) | ("f" | "e" | "g", float()) if type(value) is not bool:
            return str(f"%{flags}{verb}" % value)
    return f"%!{verb}({_with_type(value)})"


def _with_type(value: Any) -> str:
    name = _GO_TYPES.get(type(value))
    return f"{name}={go_text(value)}" if name else go_text(value)


def _len(value: Any) -> int:
    if value is None:
        raise ValueError("reflect: call of reflect.Value.Type on zero Value")
    if not isinstance(value, str | list | tuple | dict):
        raise ValueError(f"len of type {_GO_TYPES.get(type(value))}")
    return len(value.encode(errors="replace") if isinstance(value, str) else value)


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        match value, key:
            case dict(), str():
                value = value.get(key)
            case list() | tuple(), int():
                if not 0 <= key < len(value):
                    raise ValueError(f"index out of range: {key}")
                value = value[key]
            case None, _:
                raise ValueError("index of untyped nil")
            case _:
                raise ValueError(f"can't index {go_text(value)} with {go_text(key)}")
    return value


def _slice(value: Any, start: Any = 0, end: Any = None) -> Any:
    if not isinstance(value, str | list | tuple):
        raise ValueError(f"can't slice {go_text(value)}")
    end = len(value) if end is None else end
    if not (isinstance(start, int) and isinstance(end, int) and 0 <= start <= end <= len(value)):
        raise ValueError(f"index out of range: {go_text(start)}:{go_text(end)}")
    return value[start:end]


def _equals(left: Any, first: Any, *others: Any) -> bool:
    for right in (first, *others):
        if left is not None and right is not None and type(left) is not type(right):
            raise ValueError("incompatible types for comparison")
        if left == right:
            return True
    return False


def _ordered(compare: Callable[[Any, Any], bool], left: Any, right: Any) -> bool:
    if type(left) not in (int, float, str):
        raise ValueError("invalid type for comparison")
    if type(left) is not type(right):
        raise ValueError("incompatible types for comparison")
    return compare(left, right)


# ``and`` and ``or`` are evaluated lazily, so they are part of ``execution``.
PREDEFINED: Final[Mapping[str, Callable[..., Any]]] = {
    "print": _print,
    "printf": _printf,
    "println": lambda *values: " ".join(map(go_text, values)) + "\n",
    "len": _len,
    "index": _index,
    "slice": _slice,
    "not": operator.not_,
    "eq": _equals,
    "ne": lambda left, right: not _equals(left, right),
    **{name: partial(_ordered, getattr(operator, name)) for name in ("lt", "le", "gt", "ge")},
}
# The addition of the docker and crictl commands.
JSON: Final[Mapping[str, Callable[..., Any]]] = {
    "json": lambda value: json.dumps(value, separators=(",", ":"), ensure_ascii=False)
}
