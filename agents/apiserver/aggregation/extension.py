"""Sends requests to extension servers on behalf of the API server's clients."""

from __future__ import annotations

import asyncio
import base64
import binascii
import ssl
from typing import TYPE_CHECKING, Any, Final

import aiohttp
from aiohttp import web
from yarl import URL

from podwire.agents.apiserver.aggregation.connections import ServiceNetwork, host_of
from podwire.agents.apiserver.aggregation.core.identity import passed_on, user_headers
from podwire.agents.apiserver.config import UserInfo
from podwire.agents.apiserver.protocol.streaming import reject_foreign_origin
from podwire.agents.apiserver.proxy import httpproxy
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.http_forwarding import connection_options
from podwire.emulator.base.http_head import END_OF_HEAD, encode_head, split_message
from podwire.emulator.base.tls.webhooks import trusting, why_not_trusted
from podwire.emulator.kube.apimachinery.kinds.apiregistration.apiservice import HTTPS_PORT
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.net.aio.stack_http import ExactRequest, StackConnector
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.apiserver.config import FrontProxy
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.emulator.kube.apimachinery.objects import Object

# The user of the API server's own requests, such as those for discovery.
AGGREGATOR: Final = UserInfo("system:kube-aggregator", ("system:masters",))
# For discovery, as upstream's aggregatedDiscoveryTimeout; others may take as long as they want.
DISCOVERY_TIMEOUT_S: Final = 5.0
# As client-go's dialer.
CONNECT_TIMEOUT_S: Final = 30.0
# Of a document that is kept here; Kubernetes' own OpenAPI document has 4 MB.
MAX_DOCUMENT_BYTES: Final = 16 * 1024 * 1024
# The most that is relayed of the body of a response that rejects an upgrade.
MAX_HEAD_BYTES: Final = 64 * 1024
FAILURES: Final = (aiohttp.ClientError, ssl.SSLError, OSError, ValueError, PodwireError)


class BadStatusError(Exception):
    """An answer that is not a success."""

    def __init__(self, status: int) -> None:
        super().__init__(f"status {status}")
        self.status = status


class UnreachedError(Exception):
    """A request without an answer; the text is the reason."""


class Extensions:
    """The client of all extension servers."""

    def __init__(self, nodes: NodeProxy, front_proxy: FrontProxy | None) -> None:
        self._network = ServiceNetwork(nodes)
        self._identity = None if front_proxy is None else (front_proxy.cert, front_proxy.key)
        self._session: aiohttp.ClientSession | None = None

    async def close(self) -> None:
        """Close all connections."""
        if self._session is not None:
            await self._session.close()

    def _client(self) -> aiohttp.ClientSession:
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=StackConnector(self._network, limit=0),
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S),
                cookie_jar=aiohttp.DummyCookieJar(),
                auto_decompress=False,
                request_class=ExactRequest,
                skip_auto_headers=("Accept", "Accept-Encoding", "User-Agent"),
            )
        return self._session

    def _context(self, spec: Object) -> ssl.SSLContext:
        try:
            bundle = base64.b64decode(spec.get("caBundle") or "", validate=True)
        except binascii.Error:
            bundle = b"no certificate"
        checks = not spec.get("insecureSkipTLSVerify")
        return trusting(bundle, self._identity, checks=checks)

    async def document(self, spec: Object, path: str, accept: str = "application/json") -> bytes:
        """GET a path from an APIService's server; raises BadStatusError or one of FAILURES."""
        headers = [("Accept", accept), *user_headers(AGGREGATOR)]
        async with (
            asyncio.timeout(DISCOVERY_TIMEOUT_S),
            self._client().get(
                URL(_base(spec) + path, encoded=True),
                headers=headers,
                ssl=self._context(spec),
                allow_redirects=False,
            ) as response,
        ):
            if not 200 <= response.status < 300:
                raise BadStatusError(response.status)
            found = bytearray()
            async for chunk in response.content.iter_any():
                found += chunk
                if len(found) > MAX_DOCUMENT_BYTES:
                    raise ValueError(f"the response exceeds {MAX_DOCUMENT_BYTES} bytes")
            return bytes(found)

    async def serve(
        self, request: web.BaseRequest, user: UserInfo, spec: Object
    ) -> web.StreamResponse:
        """Pass a request on, and its answer back; UnreachedError if there is none."""
        headers = passed_on(httpproxy.REQUESTS.apply(request.headers.items()), user)
        try:
            if "upgrade" in connection_options(request.headers.items()):
                return await self._upgrade(request, headers, spec)
            options: dict[str, Any] = {"ssl": self._context(spec)}
            if request.path.strip("/").count("/") == 2:
                options["timeout"] = aiohttp.ClientTimeout(total=DISCOVERY_TIMEOUT_S)
            url = URL(_base(spec) + request.raw_path, encoded=True)
            return await httpproxy.forward(request, self._client(), url, headers, **options)
        except httpproxy.BrokenOffError, StatusError:
            raise
        except FAILURES as error:
            raise UnreachedError(f"error trying to reach service: {cause_of(error)}") from None

    async def _upgrade(
        self, request: web.BaseRequest, headers: Sequence[tuple[str, str]], spec: Object
    ) -> web.StreamResponse:
        """Let client and server speak another protocol than HTTP."""
        reject_foreign_origin(request)
        host, port = _place(spec)
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            reader, writer = await self._network.open_connection(host, port, self._context(spec))
        try:
            own = [("Host", f"{host}:{port}"), ("Connection", "Upgrade")]
            own += [("Upgrade", each) for each in request.headers.getall("Upgrade", ())]
            request_line = f"{request.method} {request.raw_path} HTTP/1.1"
            writer.write(encode_head(request_line, [*own, *headers]))
            try:
                head = await reader.readuntil(END_OF_HEAD)
            except asyncio.IncompleteReadError, asyncio.LimitOverrunError:
                raise ConnectionError("EOF") from None
            status = split_message(head)[0].status
            if not status:
                raise ConnectionError("malformed HTTP response")
            if status != 101:
                # What comes next on this connection would have no user: so it is not shared.
                text = await reader.read(MAX_HEAD_BYTES)
                return web.Response(status=status, body=text)
            from podwire.emulator.net.aio.relay import join  # imports the TCP stack

            async with taken_over(request, head) as client:
                await join(client, (reader, writer))
        finally:
            writer.close()
        raise AssertionError("the connection is no longer HTTP")


def _place(spec: Object) -> tuple[str, int]:
    service = spec["service"]
    return host_of(service["namespace"], service["name"]), int(service.get("port") or HTTPS_PORT)


def _base(spec: Object) -> str:
    host, port = _place(spec)
    return f"https://{host}:{port}"


def unavailable_response(text: str) -> web.Response:
    """What kube-aggregator answers instead of a server."""
    headers = {"X-Content-Type-Options": "nosniff"}
    return web.Response(status=503, text=f"{text}\n", headers=headers)


def cause_of(error: BaseException) -> str:
    """Why there is no answer, as Go says it."""
    if (reason := why_not_trusted(error)) or isinstance(error, TimeoutError):
        return reason or "context deadline exceeded"
    inner = error.os_error if isinstance(error, aiohttp.ClientConnectorError) else error
    if isinstance(error, aiohttp.ServerDisconnectedError):
        return "EOF"
    return str(inner) or type(inner).__name__
