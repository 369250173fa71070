"""The subset of Go's HTTP client that agnhost's programs use."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Final, NamedTuple

import aiohttp
from yarl import URL

from podwire.emulator.base import linux
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.stack_http import StackConnector
from podwire.emulator.userland.images.agnhost.core.go_text import lookup_failed
from podwire.emulator.userland.program_io import read_text

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

# The timeout of agnhost's HTTP client.
TIMEOUT_S: Final = 5.0
# Redirects that Go's client follows.
MAX_REDIRECTS: Final = 10
# Of one answer; nothing that Kubernetes' tests ask for is larger.
MAX_ANSWER_BYTES: Final = 4 * 1024 * 1024
_HEADERS: Final = {"User-Agent": "Go-http-client/1.1"}


class RequestError(Exception):
    """No answer came; the message is that of Go's client."""


class Response(NamedTuple):
    """Status and body of an answer."""

    status: int
    body: bytes

    @property
    def text(self) -> str:
        """The body as text."""
        return self.body.decode("utf-8", "replace")


async def addresses_of_name(ctx: ContainerContext, name: str) -> list[str]:
    """The addresses of a name in the order of Go's resolver; raises RequestError as it does."""
    try:
        return await ctx.network.getaddrinfo(name)
    except socket.gaierror as error:
        raise RequestError(_lookup_failed(ctx, name, error)) from None


async def address_of_name(ctx: ContainerContext, name: str) -> str:
    """The address of a name, none for an empty one; ``ResolveTCPAddr`` prefers IPv4."""
    return min(await addresses_of_name(ctx, name), key=lambda each: ":" in each) if name else ""


async def send_request(
    ctx: ContainerContext,
    url: str,
    *,
    body: bytes | None = None,
    content_type: str = "application/json",
    timeout_s: float | None = TIMEOUT_S,
) -> Response:
    """GET a URL, or POST a body to it; raises RequestError."""
    verb = "Get" if body is None else "Post"
    headers = _HEADERS if body is None else {**_HEADERS, "Content-Type": content_type}
    connector = StackConnector(ctx.network, force_close=True)
    try:
        async with (
            aiohttp.ClientSession(
                connector=connector,
                headers=headers,
                timeout=aiohttp.ClientTimeout(total=timeout_s),
                cookie_jar=aiohttp.DummyCookieJar(),
            ) as session,
            session.request(
                "GET" if body is None else "POST", URL(url), data=body, max_redirects=MAX_REDIRECTS
            ) as response,
        ):
            data = bytearray()
            async for part in response.content.iter_chunked(65536):
                data += part
                if len(data) > MAX_ANSWER_BYTES:
                    raise RequestError(f'{verb} "{url}": more than {MAX_ANSWER_BYTES} bytes')
            return Response(response.status, bytes(data))
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise RequestError(f'{verb} "{url}": {_reason(ctx, error)}') from None


def _reason(ctx: ContainerContext, error: Exception) -> str:
    """Go's words for why a request failed."""
    match error:
        case aiohttp.ClientConnectorDNSError():
            name = str(error.host)
            failure = error.os_error
            return f"dial tcp: {_lookup_failed(ctx, name, failure)}"
        case aiohttp.ClientConnectorError():
            where = join_host_port(error.host, error.port or 80)
            return f"dial tcp {where}: {connect_reason(error.os_error)}"
        case TimeoutError():
            return "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        case aiohttp.ServerDisconnectedError():
            return "EOF"
        case aiohttp.TooManyRedirects():
            return f"stopped after {MAX_REDIRECTS} redirects"
        case aiohttp.InvalidURL():
            return "invalid URL"
        case OSError():
            return os_reason(error)
    return str(error) or type(error).__name__


def connect_reason(error: OSError) -> str:
    """Go's words for a failed connect(2)."""
    return f"connect: {os_reason(error)}"


def os_reason(error: OSError) -> str:
    """Go's words for an errno, which are Linux's in lower case."""
    if linux.errno_of(error) > 0:
        return linux.reason(error).lower()
    return (error.strerror or str(error)).lower()


def _lookup_failed(ctx: ContainerContext, name: str, error: OSError) -> str:
    config = read_text(ctx.files.read, "/etc/resolv.conf")
    return lookup_failed(name, config, unknown=linux.errno_of(error) != linux.EAI_AGAIN)
