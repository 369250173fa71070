"""Lines of the server's log in the form of each version."""

from __future__ import annotations

import datetime
from typing import Final

NOTICE: Final = "*"
WARNING: Final = "#"
_MONTHS: Final = "JanFebMarAprMayJunJulAugSepOctNovDec"


def log_line(version: tuple[int, ...], role: str, level: str, text: str, now_s: float) -> str:
    """``1:M 20 Dec 2026 04:12:09.535 * Ready``; up to 2.8 ``[1] 20 Dec 04:12:09.535 * Ready``.

    ``role`` is M, S for a replica, or C before there is a role.  The year came with 5.0.
    """
    moment = datetime.datetime.fromtimestamp(now_s, datetime.UTC)
    year = f" {moment.year}" if version >= (5,) else ""
    time = f"{moment:%H:%M:%S}.{moment.microsecond // 1000:03d}"
    month = _MONTHS[3 * moment.month - 3 : 3 * moment.month]
    who = f"1:{role}" if version >= (3,) else "[1]"
    return f"{who} {moment:%d} {month}{year} {time} {level} {text}"
