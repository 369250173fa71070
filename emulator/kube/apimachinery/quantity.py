"""Resource quantities (``100m``, ``128Mi``): parsing and comparing, no arithmetic library."""

from __future__ import annotations

import functools
import math
import re
from fractions import Fraction
from typing import Final

from podwire.emulator.base.errors import UsageError

_QUANTITY = re.compile(r"([+-]?(?:\d+(?:\.\d*)?|\.\d+))(?:([eE][+-]?\d+)|([numkKMGTPE]i?)?)")
_SUFFIX = {
    "": Fraction(1),
    "n": Fraction(1, 10**9),
    "u": Fraction(1, 10**6),
    "m": Fraction(1, 1000),
    "k": Fraction(10**3),
    "M": Fraction(10**6),
    "G": Fraction(10**9),
    "T": Fraction(10**12),
    "P": Fraction(10**15),
    "E": Fraction(10**18),
    "Ki": Fraction(2**10),
    "Mi": Fraction(2**20),
    "Gi": Fraction(2**30),
    "Ti": Fraction(2**40),
    "Pi": Fraction(2**50),
    "Ei": Fraction(2**60),
}

QUANTITY_ERROR = (
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
)
_SUFFIX_ERROR: Final = "unable to parse quantity's suffix"
_WITH_SUFFIX: Final = re.compile(r"[+-]?\d+(\.\d*)?[eEinumkKMGTP]+[-+]?\d*")

# Digits of one quantity; the largest amount there is has 19.
MAX_TEXT = 128
# Beyond it every amount is more than all there is, or less than the smallest unit.
MAX_EXPONENT = 64


def parse(text: str | int | float) -> Fraction:
    """The exact value, capped at an absurd exponent; UsageError with the real message."""
    match = _QUANTITY.fullmatch(str(text)[: MAX_TEXT + 1])
    if match is not None and match.end() > MAX_TEXT:
        match = None
    if match is None or (match.group(3) or "") not in _SUFFIX:
        raise UsageError(_SUFFIX_ERROR if _WITH_SUFFIX.fullmatch(str(text)) else QUANTITY_ERROR)
    number = Fraction(match.group(1))
    if match.group(2):
        exponent = int(match.group(2)[1:])
        return number * Fraction(10) ** max(-MAX_EXPONENT, min(exponent, MAX_EXPONENT))
    return number * _SUFFIX[match.group(3) or ""]


_DECIMAL: Final = ("n", "u", "m", "", "k", "M", "G", "T", "P", "E")
_BINARY: Final = ("", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei")
_NANO: Final = 10**9


@functools.lru_cache(maxsize=4096)
def canonical(text: str) -> str:
    """The shortest form without a fraction, in the same family of suffixes, as it is stored.

    Raises UsageError.  Source: k8s.io/apimachinery pkg/api/resource/quantity.go.
    """
    return written(parse(text), text)


def plus(text: str, more: str, sign: int = 1) -> str:
    """The sum of two quantities (with -1 the difference), in the suffixes of the first."""
    value, other = parse(text), parse(more)
    return written(value + sign * other, text if value else more)


def written(value: Fraction, like: str) -> str:
    """A value in canonical form, in the family of suffixes of another quantity."""
    value *= _NANO
    # The smallest unit is 1n; smaller amounts are rounded away from zero.
    nanos = math.ceil(value) if value > 0 else math.floor(value)
    if not nanos:
        return "0"
    match = _QUANTITY.fullmatch(like)
    assert match is not None
    is_whole = nanos % _NANO == 0
    if (match[3] or "").endswith("i") and is_whole and abs(nanos) >= 1024 * _NANO:
        return _shortest(nanos // _NANO, 1024, _BINARY)
    number, power = nanos, 0
    while number % 1000 == 0 and power < len(_DECIMAL) - 1:
        number, power = number // 1000, power + 1
    if match[2]:
        exponent = 3 * power - 9
        return f"{number}e{exponent}" if exponent else str(number)
    return f"{number}{_DECIMAL[power]}"


def _shortest(number: int, base: int, suffixes: tuple[str, ...]) -> str:
    power = 0
    while number % base == 0 and power < len(suffixes) - 1:
        number, power = number // base, power + 1
    return f"{number}{suffixes[power]}"
