"""Formats durations as Go's ``time.Duration.String`` does."""

from __future__ import annotations

from typing import Final

_SECOND_NS: Final = 10**9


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
