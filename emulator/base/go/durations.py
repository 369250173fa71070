"""Go's durations: ``time.Duration.String`` and ``time.ParseDuration``."""

from __future__ import annotations

import re
from typing import Final

_SECOND_NS: Final = 10**9
_UNITS_NS: Final = {
    "ns": 1, "us": 1000, "µs": 1000, "ms": 10**6, "s": _SECOND_NS, "m": 60 * _SECOND_NS,
    "h": 3600 * _SECOND_NS,
}  # fmt: skip
# A number and its unit, in syntax that a JSON Schema accepts too.
TERM_PATTERN: Final = r"([0-9]+\.?[0-9]*|\.[0-9]+)(ns|us|µs|ms|s|m|h)"


def format_duration(seconds: float, digits: int = 9) -> str:
    """Return ``1h2m3.5s`` or ``250ms``, rounded to ``digits`` decimal places of a second."""
    ns = round(abs(seconds) * 10**digits) * 10 ** (9 - digits)
    if not ns:
        return "0s"
    sign = "-" if seconds < 0 else ""
    for unit, places in (("ns", 0), ("µs", 3), ("ms", 6)):
        if ns < 1000 * 10**places:
            return f"{sign}{_decimal(ns, places)}{unit}"
    minutes, ns = divmod(ns, 60 * _SECOND_NS)
    hours, minutes = divmod(minutes, 60)
    larger = f"{hours}h{minutes}m" if hours else f"{minutes}m" if minutes else ""
    return f"{sign}{larger}{_decimal(ns, 9)}s"


def _decimal(number: int, places: int) -> str:
    """Return ``number / 10**places`` without trailing zeros."""
    integer, fraction = divmod(number, 10**places)
    return f"{integer}.{fraction:0{places}d}".rstrip("0") if fraction else str(integer)


def duration_terms(text: str) -> list[tuple[str, int]] | None:
    """Split a Go duration into decimal numbers and the signed nanoseconds of their units.

    Return None if the text is invalid.
    """
    sign = -1 if text.startswith("-") else 1
    rest = text[1:] if text.startswith(("+", "-")) else text
    if rest == "0":
        return []
    terms = re.findall(TERM_PATTERN, rest)
    if not terms or "".join(number + unit for number, unit in terms) != rest:
        return None
    return [(number, sign * _UNITS_NS[unit]) for number, unit in terms]


def parse_duration_s(text: str) -> float | None:
    """Return a Go duration (``1h30m``, ``500ms``, ``0``) in seconds, or None if it is invalid."""
    terms = duration_terms(text)
    if terms is None:
        return None
    return sum((float(number) * (unit_ns / _SECOND_NS) for number, unit_ns in terms), 0.0)
