"""Python HTTP servers, with the responses and logs of http.server and Werkzeug: HTTP/1.0."""

from __future__ import annotations

import datetime
import email.utils
from typing import TYPE_CHECKING, Final

from aiohttp import HttpVersion10

from podwire.emulator.net.aio.stack_http import respond_in
from podwire.emulator.userland.workloads.httpd import Response, peer_of
from podwire.emulator.userland.workloads.web_site import MONTHS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

_FLASK_SERVER: Final = "Werkzeug/1.0.1 Python/3.8.5"
_ERROR: Final = """\
<!DOCTYPE HTML PUBLIC "-//W3C//DTD HTML 3.2 Final//EN">
<title>{status} {name}</title>
<h1>{name}</h1>
<p>{text}</p>
"""
_ERRORS: Final = {
    404: (
        "Not Found",
        "The requested URL was not found on the server. If you entered the URL manually please "
        "check your spelling and try again.",
    ),
    405: ("Method Not Allowed", "The method is not allowed for the requested URL."),
    500: (
        "Internal Server Error",
        "The server encountered an internal error and was unable to complete your request.",
    ),
}


def http_date(ctx: ContainerContext) -> str:
    """Now, for the header Date."""
    return email.utils.formatdate(ctx.clock.time(), usegmt=True)


def respond(
    ctx: ContainerContext,
    request: web.BaseRequest,
    status: int,
    headers: Mapping[str, str],
    body: bytes,
    *,
    reason: str | None = None,
) -> web.Response:
    """A response after which the connection closes; the request is logged to standard error."""
    version = respond_in(request, HttpVersion10)
    moment = datetime.datetime.fromtimestamp(ctx.clock.time(), datetime.UTC)
    ctx.print_error(
        f"{peer_of(request)[0]} - - "
        f"[{moment:%d}/{MONTHS[moment.month - 1]}/{moment:%Y %H:%M:%S}] "
        f'"{request.method} {request.raw_path} HTTP/{version.major}.{version.minor}" {status} -'
    )
    response = Response(status=status, reason=reason, headers=headers, body=body)
    response.force_close()
    return response


def flask_starts(ctx: ContainerContext, name: str, port: int, *, debug: bool = False) -> None:
    """Log the startup messages of Flask's development server."""
    for line in (
        f' * Serving Flask app "{name}" (lazy loading)',
        " * Environment: production",
        "   WARNING: This is a development server. Do not use it in a production deployment.",
        "   Use a production WSGI server instead.",
        f" * Debug mode: {'on' if debug else 'off'}",
        f" * Running on http://0.0.0.0:{port}/ (Press CTRL+C to quit)",
    ):
        ctx.print_error(line)


def flask_response(
    ctx: ContainerContext,
    request: web.BaseRequest,
    status: int,
    body: bytes = b"",
    kind: str = "text/html; charset=utf-8",
) -> web.Response:
    """A response of Flask's development server; an error has its own page."""
    reason = "OK"
    if status in _ERRORS:
        reason, text = _ERRORS[status]
        body = _ERROR.format(status=status, name=reason, text=text).encode()
    headers = {
        "Content-Type": kind,
        "Content-Length": str(len(body)),
        "Server": _FLASK_SERVER,
        "Date": http_date(ctx),
    }
    return respond(ctx, request, status, headers, body, reason=reason.upper())
