"""Sets the headers Date and Server, for which aiohttp would use the host's clock and versions."""

from __future__ import annotations

import email.utils
import functools
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from aiohttp import web

    Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]

# As long as aiohttp's default, so that the packets of recorded runs keep their sizes.
_SERVER: Final = "podwire-kube-apiserver/1.0"
_NOW: Final[ContextVar[Callable[[], float]]] = ContextVar("now")


def dated(handler: Handler, now: Callable[[], float]) -> Handler:
    """Wrap a handler.  A handler that sends its own headers calls ``set_headers`` first."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        _NOW.set(now)
        response = await handler(request)
        if not response.prepared:
            set_headers(response)
        return response

    return handle


def set_headers(response: web.StreamResponse) -> None:
    """Add the headers that a response of a ``dated`` handler lacks."""
    if (now := _NOW.get(None)) is not None:
        response.headers.setdefault("Date", _format(int(now())))
        response.headers.setdefault("Server", _SERVER)


@functools.lru_cache(maxsize=1)
def _format(seconds: int) -> str:
    return email.utils.formatdate(seconds, usegmt=True)
