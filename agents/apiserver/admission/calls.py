"""HTTPS requests to webhooks: to a Service over the emulated network, or to a URL.

The API server is a process of the host, so a kubelet forwards requests to Services
and verifies the certificate (agents/kubelet/api/http_proxy.py).
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import ssl
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

import aiohttp

from podwire.agents.apiserver.proxy import httpproxy, routes
from podwire.emulator.base.tls.webhooks import trusting, why_not_trusted
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.streaming.proxy_headers import AUTHORITIES, SERVER_NAME, UNREACHED
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.net.aio.stack_http import StackConnector

if TYPE_CHECKING:
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.emulator.kube.apimachinery.objects import Object

# Bytes of an answer, which may patch the largest object.
MAX_RESPONSE_BYTES: Final = 6 * 1024 * 1024
# Characters of the CA bundle in one header.
_HEADER_CHARS: Final = 4096


class CallError(Exception):
    """A webhook that could not be asked."""


class WebhookCalls:
    """Sends requests to webhooks."""

    def __init__(self, nodes: NodeProxy) -> None:
        self._nodes = nodes
        self._session: aiohttp.ClientSession | None = None

    async def close(self) -> None:
        """Close all connections."""
        if self._session is not None:
            await self._session.close()

    async def post(self, config: Object, body: bytes, timeout_s: int) -> bytes:
        """Ask the webhook of a ``clientConfig``; returns its answer or raises CallError."""
        service = config.get("service")
        if service is None:
            url = f"{config['url']}?timeout={timeout_s}s"
        else:
            path = "/" + str(service.get("path") or "").lstrip("/")
            host = f"{service['name']}.{service['namespace']}.svc:{service.get('port') or 443}"
            url = f"https://{host}{path}?timeout={timeout_s}s"
        try:
            authorities = base64.b64decode(config.get("caBundle") or "", validate=True)
        except binascii.Error, ValueError:
            raise CallError("could not get REST client: unable to load root certificates") from None
        try:
            async with asyncio.timeout(timeout_s):
                if service is None:
                    status, response = await self._post_url(url, body, authorities)
                else:
                    status, response = await self._post_service(service, url, body, authorities)
        except TimeoutError:
            raise CallError(
                f'failed to call webhook: Post "{url}": context deadline exceeded'
            ) from None
        except (_UnreachableError, ValueError) as error:  # ValueError: an invalid host or port
            raise CallError(f'failed to call webhook: Post "{url}": {error}') from None
        if status >= 400:
            raise CallError(f"failed to call webhook: {_error_text(status, response)}")
        return response

    async def _post_url(self, url: str, body: bytes, authorities: bytes) -> tuple[int, bytes]:
        parts = urlsplit(url)
        try:
            node = routes.entry_node(self._nodes, parts.hostname or "")
            kubelet = None if node is None else self._nodes.kubelet_of(node)
        except StatusError as error:
            raise _UnreachableError(str(error)) from None
        if kubelet is not None:
            target = f"{kubelet}/proxy/https/{parts.hostname}/{parts.port or 443}{parts.path}"
            headers = _checks(authorities, parts.hostname or "")
            return await self._post_inside(f"{target}?{parts.query}", body, headers)
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=StackConnector(HostNetwork()), cookie_jar=aiohttp.DummyCookieJar()
            )
        try:
            context = trusting(authorities)
            async with self._session.post(
                url, data=body, ssl=context, headers=_HEADERS, allow_redirects=False
            ) as response:
                return response.status, await _read_body(response)
        except (aiohttp.ClientError, ssl.SSLError, OSError) as error:
            if isinstance(error, TimeoutError):
                raise
            address = join_host_port(parts.hostname or "", parts.port or 443)
            raise _UnreachableError(why_not_trusted(error) or _cause(error, address)) from None

    async def _post_service(
        self, service: Object, url: str, body: bytes, authorities: bytes
    ) -> tuple[int, bytes]:
        namespace, name = str(service["namespace"]), str(service["name"])
        found = self._nodes.peek("services", namespace, name)
        if found is None:
            raise _UnreachableError(f'service "{name}" not found')
        if dig(found, "spec", "type") == "ExternalName":
            raise _UnreachableError(f"unsupported service type {dig(found, 'spec', 'type')!r}")
        port = str(service.get("port") or 443)
        try:
            address = httpproxy.service_address(self._nodes, found, "https", port)
        except StatusError as error:
            raise _UnreachableError(str(error)) from None
        parts = urlsplit(url)
        target = f"{address.kubelet}{address.prefix}{parts.path}?{parts.query}"
        return await self._post_inside(
            target, body, _checks(authorities, f"{name}.{namespace}.svc")
        )

    async def _post_inside(
        self, url: str, body: bytes, headers: list[tuple[str, str]]
    ) -> tuple[int, bytes]:
        """Have a kubelet send the request."""
        try:
            async with self._nodes.session.post(
                url, data=body, headers=[*_HEADERS.items(), *headers], allow_redirects=False
            ) as response:
                text = await _read_body(response)
                if response.headers.get(UNREACHED):
                    cause = text.decode("utf-8", "replace")
                    raise _UnreachableError(cause.removeprefix("error trying to reach service: "))
                return response.status, text
        except (aiohttp.ClientError, OSError) as error:
            if isinstance(error, TimeoutError):
                raise
            raise _UnreachableError(str(error) or type(error).__name__) from None


_HEADERS: Final = {"Content-Type": "application/json", "Accept": "application/json, */*"}


class _UnreachableError(Exception):
    """There was no answer; the text is what Go's client says."""


def _checks(authorities: bytes, server_name: str) -> list[tuple[str, str]]:
    """What a kubelet needs to check the webhook's certificate."""
    text = base64.b64encode(authorities).decode()
    chunks = [text[i : i + _HEADER_CHARS] for i in range(0, len(text), _HEADER_CHARS)]
    return [
        (SERVER_NAME, server_name),
        *((AUTHORITIES, chunk) for chunk in chunks or ("",)),
    ]


async def _read_body(response: aiohttp.ClientResponse) -> bytes:
    found = b""
    async for chunk in response.content.iter_any():
        found += chunk
        if len(found) > MAX_RESPONSE_BYTES:
            raise _UnreachableError(f"the response exceeds {MAX_RESPONSE_BYTES} bytes")
    return found


def _cause(error: Exception, address: str) -> str:
    inner = error.os_error if isinstance(error, aiohttp.ClientConnectorError) else error
    if isinstance(inner, ConnectionRefusedError):
        return f"dial tcp {address}: connect: connection refused"
    if isinstance(error, aiohttp.ServerDisconnectedError):
        return "EOF"
    return str(inner) or type(inner).__name__


def _error_text(status: int, response: bytes) -> str:
    """As client-go words an answer that is not a success."""
    if status == 404:
        return "the server could not find the requested resource"
    text = response.decode("utf-8", "replace").strip().replace('"', '\\"') or "unknown"
    if status >= 500:
        return f'an error on the server ("{text}") has prevented the request from succeeding'
    return f"the server rejected our request for an unknown reason ({status})"
