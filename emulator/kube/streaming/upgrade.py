"""Negotiates a stream's transport and protocol, and upgrades an HTTP request to SPDY."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.http_head import encode_head
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager

    from aiohttp import web

    from podwire.emulator.net.aio.relay import Stream

VERSION_HEADER: Final = "X-Stream-Protocol-Version"


def is_websocket(request: web.BaseRequest) -> bool:
    """Return whether a request asks for a WebSocket or for SPDY; raises StatusError 400."""
    upgrade = request.headers.get("Upgrade", "").lower()
    if "upgrade" not in request.headers.get("Connection", "").lower() or not upgrade:
        raise bad_request("Upgrade request required")
    if upgrade not in ("websocket", "spdy/3.1"):
        raise bad_request(f"unable to upgrade: {upgrade} is not served")
    return upgrade == "websocket"


def _offered(request: web.BaseRequest, header: str) -> list[str]:
    words = (
        word.strip() for line in request.headers.getall(header, ()) for word in line.split(",")
    )
    return [word for word in words if word]


def negotiate_websocket(request: web.BaseRequest, supported: tuple[str, ...]) -> str:
    """Return the first supported protocol that the client offers; raises StatusError 400.

    A client that names none speaks the oldest, which is the last.
    """
    offered = _offered(request, "Sec-WebSocket-Protocol") or [supported[-1]]
    for protocol in supported:
        if protocol in offered:
            return protocol
    raise bad_request(
        f"unable to negotiate protocol: client supports {offered}, server supports "
        f"{list(supported)}"
    )


def negotiate(request: web.BaseRequest, supported: tuple[str, ...]) -> str:
    """Return the first supported protocol that the client offers; raises StatusError 403."""
    offered = _offered(request, VERSION_HEADER)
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
