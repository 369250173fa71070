"""Functions for images whose program is an HTTP server written in Go."""

from __future__ import annotations

import datetime
import json
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.http_forwarding import canonical_name
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.net.addr import unbracketed
from podwire.emulator.net.aio.stack_http import MAX_HEAD_BYTES
from podwire.emulator.userland.workloads.httpd import Response, serve_until_stopped

if TYPE_CHECKING:
    import ssl

    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.httpd import Handler

# What net/http detects as a page if a handler sets no content type.
_HTML: Final = re.compile(
    r"[\t\n\f\r ]*<(!--|(!DOCTYPE HTML|HTML|HEAD|SCRIPT|IFRAME|H1|DIV|FONT|TABLE|A|STYLE|TITLE|B"
    r"|BODY|BR|P)[ >])",
    re.IGNORECASE,
)
_SURROGATE: Final = re.compile("[\ud800-\udfff]")


def text_response(body: str, status: int = 200) -> web.Response:
    """The response of a handler that writes text with ``fmt.Fprint``."""
    kind = "html" if _HTML.match(body) else "plain"
    return Response(
        status=status, body=to_bytes(body), headers={"Content-Type": f"text/{kind}; charset=utf-8"}
    )


def header_map(request: web.BaseRequest) -> dict[str, list[str]]:
    """Return Go's ``Request.Header``, sorted: the values by canonical name, without Host."""
    found: dict[str, list[str]] = {}
    for name, value in request.headers.items():
        found.setdefault(canonical_name(name), []).append(value)
    found.pop("Host", None)
    return dict(sorted(found.items()))


def json_bytes(value: object, *, indent: int | None = None) -> bytes:
    """Encode JSON as Go does: as UTF-8, with U+FFFD for each byte that is not UTF-8."""
    separators = (",", ":" if indent is None else ": ")
    text = json.dumps(value, indent=indent, separators=separators, ensure_ascii=False)
    return _SURROGATE.sub(r"\\ufffd", text).encode()


def header_lines(request: web.BaseRequest) -> list[str]:
    """Return the headers as Go's ``Header.Write`` prints them."""
    return [f"{name}: {value}" for name, values in header_map(request).items() for value in values]


def log(ctx: ContainerContext, text: str) -> None:
    """Write a line as the standard ``log`` package does: ``2018/05/09 13:58:42 text``."""
    moment = datetime.datetime.fromtimestamp(ctx.clock.time(), datetime.UTC)
    ctx.print_error(f"{moment:%Y/%m/%d %H:%M:%S} {text}")


def listen_host(host: str) -> str:
    """The address on which Go listens for a host: for any wildcard, both families."""
    return {"": "::", "0.0.0.0": "::", "localhost": "127.0.0.1"}.get(host, unbracketed(host))


async def listen_and_serve(
    ctx: ContainerContext,
    handler: Handler,
    port: int,
    *,
    host: str = "",
    tls: ssl.SSLContext | None = None,
    is_dual: bool = True,
) -> int:
    """Serve until SIGTERM and return the exit code; 1, with a message, if the port is in use.

    Programs in other languages that listen on 0.0.0.0 get only IPv4: they pass ``is_dual=False``.
    """
    try:
        await serve_until_stopped(
            ctx,
            handler,
            port,
            host=listen_host(host) if is_dual else "0.0.0.0",
            tls=tls,
            max_line_bytes=MAX_HEAD_BYTES,
        )
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        ctx.print_error(f"listen tcp {host}:{port}: bind: {reason}")
        return 1
    return 0
