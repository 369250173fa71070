"""The kubelet's part of ``…/proxy/…``: forwards HTTP requests into the emulated network.

The API server is a process of the host, so it sends the request to a kubelet, which fetches
``/proxy/http/10.2.3.4/80/path`` from the API server's emulated address.
"""

from __future__ import annotations

import base64
import ssl
from typing import TYPE_CHECKING, Final

import aiohttp
from aiohttp import web
from yarl import URL

from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.base.tls.webhooks import trusting, why_not_trusted
from podwire.emulator.kube.streaming.proxy_headers import AUTHORITIES, SERVER_NAME, UNREACHED
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.stack_http import ExactRequest, StackConnector, StreamResponse

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.aio.stack_connector import Dialer

CONNECT_TIMEOUT_S: Final = 10.0
_REQUESTS: Final = Forwarding(
    drops=("authorization", "host", SERVER_NAME.lower(), AUTHORITIES.lower()), canonical_names=True
)
# The session decompresses responses, so that the API server can rewrite the links in pages.
_RESPONSES: Final = Forwarding(drops=("content-encoding",))


class HttpProxy:
    """Forwards requests from the network that ``network`` returns when the first one comes."""

    def __init__(self, network: Callable[[], Dialer]) -> None:
        self._network = network
        self._session: aiohttp.ClientSession | None = None

    async def close(self) -> None:
        """Close all connections."""
        if self._session is not None:
            await self._session.close()

    async def serve(self, request: web.Request) -> web.StreamResponse:
        """Forward a request and its response; 503 with the reason if there is none."""
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=StackConnector(self._network(), limit=0, force_close=True),
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S),
                cookie_jar=aiohttp.DummyCookieJar(),
                skip_auto_headers=("Accept", "Content-Type", "User-Agent"),
                request_class=ExactRequest,
            )
        info = request.match_info
        authority = join_host_port(info["host"], info["port"])
        raw_path = request.raw_path.split("/", 5)[5] if request.raw_path.count("/") > 4 else ""
        url = URL(f"{info['scheme']}://{authority}/{raw_path}", encoded=True)
        headers = _REQUESTS.apply(request.headers.items())
        if request.content_length is not None:
            headers.append(("Content-Length", str(request.content_length)))
        body = request.content if request.can_read_body else None
        response = StreamResponse()
        try:
            # Only the certificates of webhooks are checked.
            name = request.headers.get(SERVER_NAME)
            pieces = "".join(request.headers.getall(AUTHORITIES, ()))
            async with self._session.request(
                request.method,
                url,
                headers=headers,
                data=body,
                allow_redirects=False,
                ssl=False if name is None else trusting(base64.b64decode(pieces)),
                server_hostname=name,
            ) as answer:
                response.set_status(answer.status, answer.reason)
                response.headers.extend(_RESPONSES.apply(answer.headers.items()))
                await response.prepare(request)
                async for piece in answer.content.iter_any():
                    await response.write(piece)
                await response.write_eof()
                return response
        except (aiohttp.ClientError, ssl.SSLError, TimeoutError) as error:
            if response.prepared:
                # The status was sent already, so the error can only be shown by closing the
                # connection.
                raise ConnectionResetError(f"the response was interrupted: {error}") from None
            cause = why_not_trusted(error) or cause_of(error, authority)
            text = f"error trying to reach service: {cause}"
            raise web.HTTPServiceUnavailable(text=text, headers={UNREACHED: "true"}) from None


def cause_of(error: Exception, authority: str) -> str:
    """The reason for a failed connection, in Go's wording."""
    inner = error.os_error if isinstance(error, aiohttp.ClientConnectorError) else error
    if isinstance(inner, ConnectionRefusedError):
        return f"dial tcp {authority}: connect: connection refused"
    if isinstance(inner, TimeoutError):
        return f"dial tcp {authority}: i/o timeout"
    return str(inner) or type(inner).__name__
