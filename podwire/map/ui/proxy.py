"""Forwards the dashboard's requests to the API server, with the administrator's credentials."""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import aiohttp
from aiohttp import web
from yarl import URL

from podwire.agents.apiserver.protocol.streaming import stream
from podwire.cluster.client.status import check_api_server, fetch_status
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.kube.apimachinery.status import bad_request
from podwire.emulator.kube.client.rest import REQUEST_TIMEOUT_S
from podwire.emulator.net.aio.stack_http import ExactRequest

if TYPE_CHECKING:
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.protocol.streaming import Write
    from podwire.map.source import MapSource

# Successful reads are streamed; other responses are buffered up to this size.
MAX_BUFFERED_BYTES: Final = 16 * 1024 * 1024
# A browser opens one WebSocket at a time, so a stuck API server would delay the map's.
HANDSHAKE_TIMEOUT_S: Final = 3.0
# A page acts with the administrator's credentials, so it gets and sets only what it needs.
_REQUESTS: Final = Forwarding(only=("accept", "content-type"), canonical_names=True)
_RESPONSES: Final = Forwarding(only=("content-type", "retry-after", "warning"))


class Proxy:
    """A proxy for plain requests, watches and logs; it upgrades no connection to the API server."""

    def __init__(self, source: MapSource) -> None:
        self._source = source
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0),
            timeout=aiohttp.ClientTimeout(),
            cookie_jar=aiohttp.DummyCookieJar(),
            headers={"User-Agent": "podwire-ui"},
            skip_auto_headers=("Accept-Encoding", "Content-Type"),
            request_class=ExactRequest,
        )

    async def aclose(self) -> None:
        """Close the connections to the API server."""
        await self._session.close()

    async def forward(self, request: Request) -> web.StreamResponse:
        """Return the API server's response, or 502 with plain text, as ``kubectl proxy`` does."""
        upgrade = request.headers.get("Upgrade", "").lower()
        if upgrade and (upgrade != "websocket" or request.method != "GET"):
            raise bad_request("'podwire ui' upgrades only watches and logs; use kubectl")
        body = await request.read()
        try:
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S if upgrade else REQUEST_TIMEOUT_S):
                response = await self._send(request, body)
                if request.method != "GET" or response.status != HTTPStatus.OK:
                    async with response:
                        return await _buffered(response)
        except (PodwireError, aiohttp.ClientError, OSError) as error:
            is_refused = isinstance(error, aiohttp.ClientConnectorError)
            why = "cannot connect to it" if is_refused else str(error) or "timeout"
            text = f"The API server is unavailable: {why}"
            return web.Response(status=HTTPStatus.BAD_GATEWAY, text=text)

        async def produce(write: Write) -> None:
            try:
                async for data in response.content.iter_any():
                    await write(data)
            except aiohttp.ClientError as error:
                # A truncated response must not look complete.
                if transport := request.connection.transport:
                    transport.close()
                raise ConnectionResetError from error

        # As text/plain, a WebSocket carries bytes, which may end within a line or a character.
        media = "text/plain" if upgrade else response.headers.get("Content-Type", "text/plain")
        async with response:
            return await stream(request.connection, media, produce)

    async def _send(self, request: Request, body: bytes) -> aiohttp.ClientResponse:
        status = await fetch_status(self._source.cluster)
        check_api_server(status)
        config = (await self._source.api(status)).config
        if not URL(config.server).host:
            raise PodwireError("the control plane has not started")
        headers = _REQUESTS.apply(request.headers.items())
        if config.token:
            headers.append(("Authorization", f"Bearer {config.token}"))
        return await self._session.request(
            request.method,
            URL(config.server + request.connection.rel_url.raw_path_qs, encoded=True),
            data=body or None,
            headers=headers,
            allow_redirects=False,
            ssl=config.ssl_context() or True,
            server_hostname=config.tls_server_name or None,
        )


async def _buffered(response: aiohttp.ClientResponse) -> web.Response:
    body = bytearray()
    async for data in response.content.iter_any():
        body += data
        if len(body) > MAX_BUFFERED_BYTES:
            raise PodwireError(f"its response exceeds {MAX_BUFFERED_BYTES} bytes")
    headers = _RESPONSES.apply(response.headers.items())
    return web.Response(status=response.status, body=bytes(body), headers=headers)
