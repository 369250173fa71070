"""The data types of keys, and numbers as Redis reads and writes them."""

from __future__ import annotations

import math
import re
from bisect import bisect_left, insort
from fractions import Fraction
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PeerError

if TYPE_CHECKING:
    from collections.abc import Iterable

MAX_INT: Final = 2**63 - 1
MIN_INT: Final = -(2**63)
# What a key or an element costs in Redis besides its bytes, roughly.
OVERHEAD_BYTES: Final = 48
# Above these sizes Redis changes the encoding, and with it the order of some answers.
SMALL_COUNT: Final = 128
SMALL_HASH: Final = 512
SMALL_BYTES: Final = 64
_INTEGER: Final = re.compile(rb"0|-?[1-9][0-9]{0,18}")
_DECIMAL: Final = re.compile(rb"[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d{1,9})?")
_HEXADECIMAL: Final = re.compile(rb"[+-]?0[xX][0-9a-fA-F]{1,16}")
_INFINITE: Final = re.compile(rb"[+-]?inf(inity)?", re.IGNORECASE)
# Longer numbers are of no use; Redis stops at 5 KB.
MAX_DECIMAL_BYTES: Final = 300


class CommandError(PeerError):
    """A request that is answered with this error."""


WRONG_TYPE: Final = "WRONGTYPE Operation against a key holding the wrong kind of value"
SYNTAX: Final = "ERR syntax error"
NOT_INTEGER: Final = "ERR value is not an integer or out of range"
NOT_FLOAT: Final = "ERR value is not a valid float"


class List(list[bytes]):
    """A list."""

    __slots__ = ()
    kind = "list"


class Hash(dict[bytes, bytes]):
    """A hash."""

    __slots__ = ()
    kind = "hash"


class Set(dict[bytes, None]):
    """A set; keys keep the order in which they came."""

    __slots__ = ()
    kind = "set"

    @property
    def is_numbers(self) -> bool:
        """True if Redis would store it as integers, which are sorted."""
        return len(self) <= SMALL_HASH and all(_integer(each) is not None for each in self)

    def members(self) -> list[bytes]:
        """The members in the order of SMEMBERS."""
        return sorted(self, key=int) if self.is_numbers else list(self)


class SortedSet:
    """Members by score, then by their bytes."""

    __slots__ = ("order", "scores")
    kind = "zset"

    def __init__(self, scores: Iterable[tuple[bytes, float]] = ()) -> None:
        self.scores = dict(scores)
        self.order = sorted((score, member) for member, score in self.scores.items())

    def __len__(self) -> int:
        return len(self.scores)

    def add(self, member: bytes, score: float) -> None:
        """Add a member or move it."""
        self.remove(member)
        self.scores[member] = score
        insort(self.order, (score, member))

    def remove(self, member: bytes) -> bool:
        """Remove a member; False if there is none."""
        score = self.scores.pop(member, None)
        if score is None:
            return False
        del self.order[bisect_left(self.order, (score, member))]
        return True

    def rank(self, member: bytes) -> int | None:
        """The member's place from the lowest score."""
        score = self.scores.get(member)
        return None if score is None else bisect_left(self.order, (score, member))


type Value = bytes | List | Hash | Set | SortedSet


def kind_of(value: Value) -> str:
    """The answer to TYPE."""
    return "string" if isinstance(value, bytes) else value.kind


def cost_of(value: Value) -> int:
    """The memory that a value takes, by its bytes and elements."""
    match value:
        case bytes():
            return len(value)
        case Hash():
            return sum(len(name) + len(each) + 2 * OVERHEAD_BYTES for name, each in value.items())
        case SortedSet():
            return sum(len(each) + 2 * OVERHEAD_BYTES for each in value.scores)
        case _:
            return sum(len(each) + OVERHEAD_BYTES for each in value)


def encoding_of(value: Value) -> str:
    """The answer to OBJECT ENCODING in Redis 7.0."""
    match value:
        case bytes():
            if _integer(value) is not None:
                return "int"
            return "embstr" if len(value) <= 44 else "raw"
        case List():
            return "quicklist"
        case Set():
            return "intset" if value.is_numbers else "hashtable"
        case Hash():
            longest = max((max(len(name), len(each)) for name, each in value.items()), default=0)
            small = len(value) <= SMALL_HASH and longest <= SMALL_BYTES
            return "listpack" if small else "hashtable"
        case SortedSet():
            small = len(value) <= SMALL_COUNT and all(len(x) <= SMALL_BYTES for x in value.scores)
            return "listpack" if small else "skiplist"


def _integer(text: bytes) -> int | None:
    if _INTEGER.fullmatch(text) is None:
        return None
    number = int(text)
    return number if MIN_INT <= number <= MAX_INT else None


def parse_int(text: bytes, error: str = NOT_INTEGER) -> int:
    """A whole number, written as Redis writes it; raises CommandError."""
    number = _integer(text)
    if number is None:
        raise CommandError(error)
    return number


def parse_float(text: bytes, error: str = NOT_FLOAT) -> float:
    """A double, ``inf`` included; raises CommandError."""
    try:
        if _HEXADECIMAL.fullmatch(text):
            return float.fromhex(text.decode())
        number = float(text) if text.strip() == text and b"_" not in text else math.nan
    except ValueError:
        number = math.nan
    if math.isnan(number):
        raise CommandError(error)
    return number


def _long_double(number: Fraction) -> Fraction:
    """Round to 64 significant bits, as the CPUs do on which Redis usually runs."""
    if not number:
        return number
    exponent = abs(number.numerator).bit_length() - number.denominator.bit_length() - 64
    while abs(number) >= Fraction(2) ** (exponent + 64):
        exponent += 1
    unit = Fraction(2) ** exponent
    return round(number / unit) * unit


def _decimal(text: bytes, error: str) -> Fraction | None:
    """A number, None if it is too great to be of use; raises CommandError."""
    if _HEXADECIMAL.fullmatch(text):
        return Fraction(int(text, 16))
    if _INFINITE.fullmatch(text):
        return None
    if _DECIMAL.fullmatch(text) is None or len(text) > MAX_DECIMAL_BYTES:
        raise CommandError(error)
    # The exponent decides how long the number becomes.
    exponent = int(text.lower().partition(b"e")[2] or b"0")
    return Fraction(text.decode()) if abs(exponent) <= MAX_DECIMAL_BYTES else None


def add_decimal(old: bytes, increment: bytes, error: str = NOT_FLOAT) -> bytes:
    """The sum for INCRBYFLOAT: 17 decimals of a long double, without zeros at the end."""
    first, second = _decimal(old, error), _decimal(increment, error)
    if first is None or second is None:
        raise CommandError("ERR increment would produce NaN or Infinity")
    total = _long_double(_long_double(first) + _long_double(second))
    scaled = round(abs(total) * 10**17)
    whole, decimals = divmod(scaled, 10**17)
    sign = "-" if total < 0 and scaled else ""
    return f"{sign}{whole}.{decimals:017}".rstrip("0").rstrip(".").encode()
