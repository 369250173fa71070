"""HTTP servers written for Node.js, with the responses of its ``http`` module."""

from __future__ import annotations

import email.utils
from typing import TYPE_CHECKING

from aiohttp import HttpVersion11

from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.userland.workloads.httpd import Response, peer_of

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext


def node_response(
    ctx: ContainerContext, request: web.BaseRequest, text: str, *, status: int = 200
) -> web.Response:
    """The response after ``writeHead``: Node does not know its length then, so it is chunked."""
    given = {"Date": email.utils.formatdate(ctx.clock.time(), usegmt=True)}
    given["Connection"] = "keep-alive" if request.keep_alive else "close"
    response = Response(status=status, headers=given, body=to_bytes(text))
    if request.version >= HttpVersion11:
        response.enable_chunked_encoding()
    else:
        response.force_close()
        response.headers["Connection"] = "close"
    return response


def client_address(request: web.BaseRequest) -> str:
    """The client's address: Node listens on IPv6, where IPv4 addresses are written so."""
    host = peer_of(request)[0]
    return host if ":" in host else f"::ffff:{host}"
