"""Parses the settings of faults, for the command line, the Python API and schedules."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.net.faults import Impairment

if TYPE_CHECKING:
    from collections.abc import Mapping

PERCENTAGES: Final = ("loss", "duplicate", "reorder", "corrupt")
TIMES: Final = ("delay", "jitter")
_BITS: Final = {"bit": 1, "kbit": 1e3, "mbit": 1e6, "gbit": 1e9}
_RATE: Final = re.compile(r"(\d+(?:\.\d+)?)([kmg]?bit)")


def parse_setting(name: str, value: Any, prefix: str = "") -> Any:
    """Return a string such as ``10%``, ``500kbit`` or ``100ms`` as a number; raises UsageError.

    Other values are returned unchanged.  ``prefix`` precedes the name in errors.
    """
    if not isinstance(value, str):
        return value
    if name in TIMES:
        seconds = parse_duration_s(value)
        if seconds is None:
            raise UsageError(f"{prefix}{name} must be a number with a unit (ms, s), got {value!r}")
        return round(seconds, 9)
    if name == "rate":
        return _rate(value, prefix)
    if name in ("mtu", "port"):
        if not re.fullmatch(r"[0-9]{1,9}", value) or not int(value):
            raise UsageError(f"{prefix}{name} must be a positive integer, got {value!r}")
        return int(value)
    if name in (*PERCENTAGES, "probability"):
        try:
            return float(value.removesuffix("%"))
        except ValueError:
            raise UsageError(
                f"{prefix}{name} must be a number, such as 10 or 10%, got {value!r}"
            ) from None
    return value


def _rate(text: str, prefix: str) -> int:
    match = _RATE.fullmatch(text.lower())
    if match is None or len(text) > 30:
        raise UsageError(
            f"{prefix}rate must be a number with a unit (kbit, mbit, gbit), got {text!r}"
        )
    rate = int(round(float(match[1]) * _BITS[match[2]], 3))
    if not rate:
        raise UsageError(
            f"{prefix}rate must be at least 1 bit per second; use 'podwire cut' to drop all packets"
        )
    return rate


def impairment_of(settings: Mapping[str, Any], prefix: str = "") -> Impairment:
    """Return the impairment with these options of a link fault; its ranges are not checked."""
    return Impairment(
        **{
            f"{name}_s" if name in TIMES else name: parse_setting(name, value, prefix)
            for name, value in settings.items()
            if name not in ("one_way", "namespace")
        }
    )
