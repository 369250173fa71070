"""Shared by static file servers: paths, types, ranges, the access log's date format."""

from __future__ import annotations

import datetime
import functools
import posixpath
import re
from typing import Final
from urllib.parse import unquote

from podwire.emulator.base.http_urls import origin_form

MONTHS: Final = (
    *("Jan", "Feb", "Mar", "Apr", "May", "Jun"),
    *("Jul", "Aug", "Sep", "Oct", "Nov", "Dec"),
)
# Larger files are read in parts of this size.
PART_BYTES: Final = 256 * 1024
_TYPES: Final = {
    "html": "text/html",
    "htm": "text/html",
    "txt": "text/plain",
    "css": "text/css",
    "js": "application/javascript",
    "json": "application/json",
    "xml": "text/xml",
    "png": "image/png",
    "gif": "image/gif",
    "jpg": "image/jpeg",
    "svg": "image/svg+xml",
    "ico": "image/x-icon",
}


def log_time(unix_s: float) -> str:
    """``22/Nov/2026:02:51:32 +0000``."""
    return _log_second(int(unix_s))


@functools.lru_cache(maxsize=1)
def _log_second(unix_s: int) -> str:
    moment = datetime.datetime.fromtimestamp(unix_s, datetime.UTC)
    return f"{moment:%d}/{MONTHS[moment.month - 1]}/{moment:%Y:%H:%M:%S} +0000"


def path_of(target: str) -> str | None:
    """The path of a request target with ``..`` resolved; None if it leaves the document root."""
    path = "/" + origin_form(target).partition("?")[0].removeprefix("/")
    if "%" not in path and "/." not in path and "//" not in path:
        return path
    depth = 0
    for part in (path := unquote(path, errors="surrogateescape")).split("/"):
        depth += {"": 0, ".": 0, "..": -1}.get(part, 1)
        if depth < 0:
            return None
    clean = f"/{posixpath.normpath(path).lstrip('/')}"
    return clean + "/" if path.endswith("/") and clean != "/" else clean


def type_of(path: str) -> str:
    """The media type of a file, by its extension."""
    return _TYPES.get(path.rpartition(".")[2], "application/octet-stream")


def byte_range(header: str, size: int) -> tuple[int, int] | None:
    """First and last byte of a Range header with one range; None means to send the whole file."""
    unit, equals, spec = header.partition("=")
    first, dash, last = spec.partition("-")
    if unit != "bytes" or not equals or not dash or "," in spec:
        return None
    if not all(re.fullmatch("[0-9]{0,18}", each) for each in (first, last)):
        return None
    if not first:
        return (max(0, size - int(last)), size - 1) if last and int(last) else None
    start, end = int(first), int(last) if last else size - 1
    return (start, min(end, size - 1)) if start < size and start <= end else None
