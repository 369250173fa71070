"""Parses API server responses: objects, watch events and errors; pure."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.kube.apimachinery.objects import parse_json
from podwire.emulator.kube.client.errors import ApiError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object


class WatchEvent(NamedTuple):
    """``type`` is ADDED, MODIFIED, DELETED or BOOKMARK; an ERROR is raised as ApiError."""

    type: str
    object: Object


def json_object(body: bytes, method: str, path: str) -> Object:
    """The body of a successful answer; ApiError if it is no JSON object."""
    try:
        document = parse_json(body)
    except ValueError:
        document = None
    if not isinstance(document, dict):
        raise ApiError(
            502, "BadGateway", f"{method} {path}: the response is not a JSON object: {body[:80]!r}"
        )
    return document


def watch_event(line: bytes, path: str) -> WatchEvent:
    """One line of a watch; ApiError for an ERROR event."""
    document = json_object(line, "WATCH", path)
    kind, obj = document.get("type"), document.get("object")
    if not isinstance(kind, str) or not isinstance(obj, dict):
        raise ApiError(502, "BadGateway", f"WATCH {path}: not a watch event: {line[:80]!r}")
    if kind == "ERROR":
        raise _error_of(obj, int(obj.get("code") or 500), None)
    return WatchEvent(kind, obj)


def status_error(status: int, body: bytes, headers: Mapping[str, str]) -> ApiError:
    """The error of a failed request's answer."""
    retry_after_s = None
    with contextlib.suppress(ValueError, KeyError):
        retry_after_s = float(headers["Retry-After"])
    try:
        document = parse_json(body)
    except ValueError:
        document = None
    if not isinstance(document, dict):
        text = body[:200].decode("utf-8", "replace").strip()
        document = {"message": text or f"the server returned status {status} with no message"}
    return _error_of(document, status, retry_after_s)


def _error_of(document: Object, status: int, retry_after_s: float | None) -> ApiError:
    details = document.get("details")
    return ApiError(
        status,
        str(document.get("reason") or ""),
        str(document.get("message") or f"the server returned status {status}"),
        details if isinstance(details, dict) else None,
        retry_after_s,
    )


def warning_text(header: str) -> str:
    """Return the text of a Warning header, which has the form ``299 - "TEXT"``."""
    quoted = header.partition('"')[2].rpartition('"')[0]
    return re.sub(r"\\(.)", r"\1", quoted) or header
