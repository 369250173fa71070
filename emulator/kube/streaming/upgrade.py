"""Upgrades an HTTP request to SPDY."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.http_head import encode_head
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager

    from aiohttp import web

    from podwire.emulator.net.aio.relay import Stream

VERSION_HEADER: Final = "X-Stream-Protocol-Version"


def negotiate(request: web.BaseRequest, supported: tuple[str, ...]) -> str:
    """Return the first supported protocol that the client offers; raises StatusError 403."""
    offered = [
        word.strip()
        for line in request.headers.getall(VERSION_HEADER, [])
        for word in line.split(",")
    ]
    for protocol in supported:
        if protocol in offered:
            return protocol
    raise StatusError(
        403,
        "Forbidden",
        f"unable to upgrade: unable to negotiate protocol: client supports {offered}, server "
        f"supports {list(supported)}",
    )


def upgraded(request: web.BaseRequest, protocol: str) -> AbstractAsyncContextManager[Stream]:
    """Send the response 101 and provide the connection; see ``taken_over`` for how it ends."""
    headers = [("Connection", "Upgrade"), ("Upgrade", "SPDY/3.1"), (VERSION_HEADER, protocol)]
    return taken_over(request, encode_head("HTTP/1.1 101 Switching Protocols", headers))
