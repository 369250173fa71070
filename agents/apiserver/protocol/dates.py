"""Takes the Date header of responses from the server's clock; aiohttp would use the host's."""

from __future__ import annotations

import email.utils
import functools
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from aiohttp import web

    Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]

_NOW: Final[ContextVar[Callable[[], float]]] = ContextVar("now")


def dated(handler: Handler, now: Callable[[], float]) -> Handler:
    """Wrap a handler.  A handler that sends its own headers must call ``set_date`` first."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        _NOW.set(now)
        response = await handler(request)
        if not response.prepared:
            set_date(response)
        return response

    return handle


def set_date(response: web.StreamResponse) -> None:
    """Add the header to a response of a ``dated`` handler, unless it has one."""
    if (now := _NOW.get(None)) is not None:
        response.headers.setdefault("Date", _format(int(now())))


@functools.lru_cache(maxsize=1)
def _format(seconds: int) -> str:
    return email.utils.formatdate(seconds, usegmt=True)
