"""Functions for images whose program is an HTTP server written in Go."""

from __future__ import annotations

import datetime
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import unbracketed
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


def flag_value(argv: tuple[str, ...], name: str, default: str) -> str:
    """The last value of ``-name=value``, ``--name=value`` or ``--name value``, as in Go."""
    for index, word in reversed([*enumerate(argv)]):
        key, equals, value = word.lstrip("-").partition("=")
        if word.startswith("-") and key == name:
            if equals:
                return value
            if index + 1 < len(argv):
                return argv[index + 1]
    return default


def text_response(body: str, status: int = 200) -> web.Response:
    """The response of a handler that writes text with ``fmt.Fprint``."""
    kind = "html" if _HTML.match(body) else "plain"
    return Response(
        status=status, body=body.encode(), headers={"Content-Type": f"text/{kind}; charset=utf-8"}
    )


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
            ctx, handler, port, host=listen_host(host) if is_dual else "0.0.0.0", tls=tls
        )
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        ctx.print_error(f"listen tcp {host}:{port}: bind: {reason}")
        return 1
    return 0
