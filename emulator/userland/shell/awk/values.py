"""awk's values: numbers, strings, and numeric strings from the input."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Sequence

_NUMBER = re.compile(r"\s*([-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)", re.ASCII)
_CONVERSION = re.compile(r"%([-+ #0]*)(\*|\d{0,4})(?:\.(\*|\d{0,4}))?[hlL]*([a-zA-Z%])", re.ASCII)
_MAX_WIDTH: Final = 9999


class Input(str):
    """Text from the input: a number if it looks like one."""

    __slots__ = ()


class Unset(str):
    """The value of a variable that was never set: both 0 and the empty text."""

    __slots__ = ()


Value = float | str
UNSET: Final = Unset("")


def to_number(value: Value) -> float:
    """The number at the beginning of a text, or 0."""
    if isinstance(value, float):
        return value
    found = _NUMBER.match(value)
    return float(found[1]) if found else 0.0


def to_text(value: Value, form: str = "%.6g") -> str:
    """A number as text: integers in full, others in the format of CONVFMT or OFMT."""
    if isinstance(value, str):
        return value
    if value.is_integer() and abs(value) < 1e19:
        return str(int(value))
    return format_text(form, [value])


def is_true(value: Value) -> bool:
    """The truth of a value: neither 0 nor empty."""
    if isinstance(value, Input) and looks_numeric(value):
        return to_number(value) != 0
    return value != 0 if isinstance(value, float) else value != ""


def looks_numeric(text: str) -> bool:
    """True if the whole text is a number, with blanks around it."""
    found = _NUMBER.match(text)
    return found is not None and not text[found.end() :].strip()


def compare(left: Value, right: Value) -> int:
    """-1, 0 or 1; as numbers if both can be numbers, else as texts."""
    if _is_number(left) and _is_number(right):
        one, two = to_number(left), to_number(right)
        return (one > two) - (one < two)
    first, second = to_text(left), to_text(right)
    return (first > second) - (first < second)


def _is_number(value: Value) -> bool:
    if isinstance(value, float | Unset):
        return True
    return isinstance(value, Input) and looks_numeric(value)


def format_text(template: str, values: Sequence[Value]) -> str:
    """The text of printf and sprintf."""
    rest = list(values)

    def take() -> Value:
        return rest.pop(0) if rest else UNSET

    def convert(found: re.Match[str]) -> str:
        flags, width, precision, kind = found.groups()
        if kind == "%":
            return "%"
        if width == "*":
            width = str(max(-_MAX_WIDTH, min(_MAX_WIDTH, int(to_number(take())))))
        if precision == "*":
            precision = str(max(0, min(_MAX_WIDTH, int(to_number(take())))))
        size = width if precision is None else f"{width}.{precision}"
        value = take()
        if kind == "s":
            return f"%{flags}{size}s" % to_text(value)
        number = to_number(value)
        whole = int(number) if abs(number) < 1e300 else 0
        if kind == "c":
            # A surrogate has no encoding, and becomes a question mark.
            coded = chr(whole % 0x110000).encode(errors="replace").decode()
            return f"%{flags}{width}s" % (coded if _is_number(value) else str(value)[:1])
        if kind in "dixXou":
            return f"%{flags}{size}{'d' if kind in 'iu' else kind}" % whole
        if kind in "eEfFgG":
            return f"%{flags}{size}{kind}" % number
        return found[0]

    return _CONVERSION.sub(convert, template)


# The results of ``compare`` for which each operator is true.
ORDERS: Final = {
    "<": (-1,), "<=": (-1, 0), "==": (0,), "!=": (-1, 1), ">": (1,), ">=": (0, 1),
}  # fmt: skip


def calculate(operator: str, left: float, right: float) -> float:
    """The result of an arithmetic operator."""
    try:
        match operator:
            case "+":
                return left + right
            case "-":
                return left - right
            case "*":
                return left * right
            case "/":
                return left / right
            case "%":
                return math.fmod(left, right)
        power = left**right
        return power if isinstance(power, float) else math.nan
    except ZeroDivisionError, ValueError:
        raise UsageError("division by zero") from None
    except OverflowError:
        return math.inf
