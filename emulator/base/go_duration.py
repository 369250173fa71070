"""Go's durations: ``time.Duration.String`` and ``time.ParseDuration``."""

from __future__ import annotations

import re
from typing import Final

_SECOND_NS: Final = 10**9
_UNITS_S: Final = {
    "ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0
}  # fmt: skip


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


def parse_duration_s(text: str) -> float | None:
    """Return a Go duration (``1h30m``, ``500ms``, ``0``) in seconds, or None if it is invalid."""
    if text == "0":
        return 0.0
    sign = -1.0 if text.startswith("-") else 1.0
    rest = text.lstrip("+-")
    parts = re.findall(r"(\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h)", rest)
    if not parts or "".join(number + unit for number, unit in parts) != rest:
        return None
    return sign * sum(float(number) * _UNITS_S[unit] for number, unit in parts)
