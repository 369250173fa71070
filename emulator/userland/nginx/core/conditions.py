"""Conditional and range requests for a static file, shared by the default and configured sites."""

from __future__ import annotations

import datetime
import email.utils
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.web_site import byte_range

if TYPE_CHECKING:
    from collections.abc import Mapping

# A request without any of these headers gets the whole file.
CONDITIONS: Final = frozenset(
    ("if-match", "if-none-match", "if-modified-since", "if-unmodified-since", "if-range", "range")
)


def select(given: Mapping[str, str], etag: str, modified: int, size: int) -> tuple[int, int, int]:
    """Return the status (200, 206, 304, 412 or 416), and the start and end of the bytes to send.

    ``given`` has the request's headers by lowercase name; ``etag`` is "" if the file has none.
    """
    unmodified, match = given.get("if-unmodified-since"), given.get("if-match")
    if (unmodified and _seconds(unmodified) < modified) or (
        match and not _is_listed(etag, match, weak=False)
    ):
        return 412, 0, 0
    since, none = given.get("if-modified-since"), given.get("if-none-match")
    if (
        (since or none)
        and (not since or _seconds(since) == modified)
        and (not none or _is_listed(etag, none, weak=True))
    ):
        return 304, 0, 0
    version = given.get("if-range")
    if version and version != etag and _seconds(version) != modified:
        return 200, 0, size
    return _select_range(given.get("range", ""), size)


def _select_range(header: str, size: int) -> tuple[int, int, int]:
    unit, _, spec = header.partition("=")
    if unit.lower() != "bytes" or not spec or "," in spec:
        return 200, 0, size
    spec = "-".join(each.strip(" ") for each in spec.split("-"))
    if not size and re.fullmatch("0+-[0-9]*|-[0-9]+", spec):
        return 200, 0, 0
    span = byte_range(f"bytes={spec}", size)
    return (416, 0, 0) if span is None else (206, span[0], span[1] + 1)


def _is_listed(etag: str, header: str, *, weak: bool) -> bool:
    tags = [each.strip() for each in header.split(",")]
    return header == "*" or (bool(etag) and (etag in tags or (weak and f"W/{etag}" in tags)))


def _seconds(text: str) -> float:
    try:
        moment = email.utils.parsedate_to_datetime(text)
        return moment.replace(tzinfo=datetime.UTC).timestamp()
    except ValueError, OverflowError:
        return -1.0
