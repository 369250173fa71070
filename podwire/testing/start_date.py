"""Validates the date at which virtual time starts."""

from __future__ import annotations

import contextlib
import datetime
from typing import Final

from podwire.emulator.base.errors import UsageError

# Packet captures and routing protocols have unsigned 32-bit timestamps.
YEARS: Final = range(1971, 2100)


def normalized_date(value: object) -> str:
    """Return a date as an ISO 8601 string in UTC, in whole seconds; raises UsageError."""
    text = value.isoformat() if isinstance(value, datetime.date) else value
    date = None
    if isinstance(text, str):
        with contextlib.suppress(ValueError, OverflowError):
            parsed = datetime.datetime.fromisoformat(text)
            date = parsed.replace(tzinfo=parsed.tzinfo or datetime.UTC).astimezone(datetime.UTC)
    if date is None:
        raise UsageError(
            "start_date: expected a date, a datetime or a string such as '2030-05-05' or "
            f"'2030-05-05T12:00:00+02:00', got {value!r}"
        )
    if date.year not in YEARS:
        raise UsageError(f"start_date: expected a year from {YEARS[0]} to {YEARS[-1]}, got {text}")
    return date.isoformat(timespec="seconds")


def unix_time(value: object) -> float:
    """Return the Unix time of a start date; raises UsageError."""
    return datetime.datetime.fromisoformat(normalized_date(value)).timestamp()
