"""Answers the simplest requests of a connection before aiohttp sees them.

Load tests and probes send only such: a GET with the usual headers, whole in one read.  Without a
task and aiohttp's objects it takes a quarter of the time.  At the first request of another kind
aiohttp gets the connection, for good.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import re
from typing import TYPE_CHECKING, Final, NamedTuple, cast

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

# Shorter than the longest line that aiohttp takes.
MAX_REQUEST_BYTES: Final = 4096
# The most that an answer's body may have: writing it to an empty buffer never has to pause.
MAX_BODY_BYTES: Final = 32 * 1024
_NAMES: Final = "Host|User-Agent|Accept(?:-Encoding|-Language)?|Referer|X-Forwarded-For|Connection"
_REQUEST: Final = re.compile(
    rf"GET (/[\w./?=&%~-]*) (HTTP/1\.[01])\r\n((?:(?:{_NAMES}): [!-~](?:[ -~]*[!-~])?\r\n)+)\r\n",
    re.ASCII,
)


class PlainGet(NamedTuple):
    """A request; the names of its headers are written as in RFC 9110."""

    target: str
    version: str
    headers: Mapping[str, str]
    keep_alive: bool


@functools.lru_cache(maxsize=8)  # clients repeat themselves
def _parse(data: bytes) -> PlainGet | None:
    """None unless the bytes are exactly one plain GET."""
    found = _REQUEST.fullmatch(data.decode("latin-1"))
    if found is None:
        return None
    target, version, text = found.groups()
    headers: dict[str, str] = {}
    for line in text.splitlines():
        name, _, value = line.partition(": ")
        if name in headers:
            return None
        headers[name] = value
    usual = "keep-alive" if version == "HTTP/1.1" else "close"
    connection = headers.get("Connection", usual).lower()
    if "Host" not in headers or connection not in ("keep-alive", "close"):
        return None
    return PlainGet(target, version, headers, connection == "keep-alive")


class PlainGets:
    """Makes the protocols of a server's connections."""

    __slots__ = ("answer", "idle_s", "loop", "open", "otherwise")

    def __init__(
        self,
        answer: Callable[[PlainGet, str], bytes | None],
        otherwise: Callable[[], asyncio.Protocol],
        idle_s: float,
    ) -> None:
        """``answer`` gets a request and the client's address, and returns the whole response.

        If it returns None, a protocol of ``otherwise`` is asked.  Connections without a request for
        ``idle_s`` are closed.
        """
        self.answer = answer
        self.otherwise = otherwise
        self.loop = asyncio.get_running_loop()
        self.idle_s = idle_s
        self.open: dict[asyncio.Transport, None] = {}

    def __call__(self) -> asyncio.Protocol:
        return _Connection(self)

    def close(self) -> None:
        """Close the connections that were not handed over."""
        for transport in [*self.open]:
            transport.close()


class _Connection(asyncio.Protocol):
    __slots__ = ("_asked_at", "_client", "_context", "_server", "_timer", "_transport")

    def __init__(self, server: PlainGets) -> None:
        self._server = server
        # Data arrives in the context of whoever has sent it.
        self._context = contextvars.copy_context()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        server = self._server
        self._transport = cast("asyncio.Transport", transport)
        self._client: str = transport.get_extra_info("peername")[0]
        self._asked_at = server.loop.time()
        self._timer = server.loop.call_later(server.idle_s, self._close_if_idle, self._asked_at)
        server.open[self._transport] = None

    def data_received(self, data: bytes) -> None:
        server, transport = self._server, self._transport
        may_be_plain = len(data) <= MAX_REQUEST_BYTES and not transport.get_write_buffer_size()
        request = _parse(data) if may_be_plain else None
        response = None if request is None else server.answer(request, self._client)
        if request is None or response is None:
            self._context.run(self._hand_over, data)
            return
        self._asked_at = server.loop.time()
        transport.write(response)
        if not request.keep_alive:
            transport.close()

    def _hand_over(self, data: bytes) -> None:
        self.connection_lost(None)
        protocol = self._server.otherwise()
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(data)

    def _close_if_idle(self, since: float) -> None:
        if self._asked_at == since:
            self._transport.close()
        else:
            at = self._asked_at + self._server.idle_s
            self._timer = self._server.loop.call_at(at, self._close_if_idle, self._asked_at)

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        self._server.open.pop(self._transport, None)
