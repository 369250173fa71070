"""The client of the API server: verbs, errors and watches, over persistent connections."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

import aiohttp
from yarl import URL

from podwire.emulator.base.backoff import Backoff, BackoffPolicy, Jitter
from podwire.emulator.base.notices import reason_of
from podwire.emulator.base.rng import real_rng
from podwire.emulator.base.tls.failures import tls_failure_of
from podwire.emulator.kube.apimachinery.objects import dump_json, name_of, namespace_of
from podwire.emulator.kube.apimachinery.request_size import check_url_size
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import EVENTS
from podwire.emulator.kube.client.responses import (
    WatchEvent,
    json_object,
    status_error,
    warning_text,
    watch_event,
)
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.net.aio.keepalive import CLIENT_GO
from podwire.emulator.net.aio.stack_connector import StackConnector

if TYPE_CHECKING:
    import random
    from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence

    from podwire.emulator.base.notices import ServerNotices
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.emulator.net.aio.stack_servers import ServerNetwork

    Objects = list[Object]
    PatchKind = Literal["merge", "strategic", "json", "apply"]

PATCH_TYPES: Final[Mapping[str, str]] = {
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "json": "application/json-patch+json",
    "apply": "application/apply-patch+yaml",
}
# The body of a request with many Events.
EVENT_BATCH: Final = "application/vnd.podwire.events+json"
# Concurrent requests of one client, without watches.  More would only wait in the server, which is
# a single event loop.
MAX_INFLIGHT = 32
# Objects per list page; kubectl and client-go use 500.
LIST_PAGE = 500
# After this time a request has failed; as client-go's default for agents.
REQUEST_TIMEOUT_S = 30.0
# Attempts of one request, if a retry is safe; client-go allows 10.
MAX_TRIES = 5
# If Retry-After is longer than this, the error is raised, and the caller must wait.
MAX_RETRY_AFTER_S = 10.0
# One line of a watch; etcd's own limit of one request is 1.5 MiB.
MAX_WATCH_LINE_BYTES = 8 * 1024 * 1024
# Idle connections are closed before the server does it after 75 s.
KEEPALIVE_S = 60.0
# If a watch gets no data for this long after its timeoutSeconds, the server is stuck.  TCP
# keepalive detects a dead connection much earlier.
WATCH_SLACK_S = 15.0

_RETRY = BackoffPolicy(0.02, 1.0, jitter=Jitter(least=1.0, spread=1.0))


class ObjectList(NamedTuple):
    """A complete list and its resourceVersion."""

    items: list[Object]
    resource_version: str


WatchBatch = list[WatchEvent]


class RawResponse(NamedTuple):
    """An HTTP response: status code, headers, body."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class RestClient:
    """A client with the verbs of the API; use ``async with`` or ``close()``.

    Every verb raises ``ApiError`` for a failure Status and ``ApiUnreachableError`` if there is no
    answer.  Reads are retried; writes only if they certainly did not reach the server (the
    connection was refused) or were rejected with Retry-After (429, 503).
    """

    def __init__(
        self,
        config: KubeConfig,
        *,
        rng: random.Random | None = None,
        connector: aiohttp.BaseConnector | None = None,
        user_agent: str = "podwire",
        max_inflight: int = MAX_INFLIGHT,
        notices: ServerNotices | None = None,
        network: ServerNetwork | AsyncioNetwork | None = None,
        read_token: Callable[[], str] | None = None,
        headers: Sequence[tuple[str, str]] = (),
        timeout_s: float | None = None,
    ) -> None:
        """``rng`` is for jitter; ``network`` is used in place of the host's, or any ``connector``.

        ``max_inflight`` limits concurrent requests, and so the open connections. ``notices``
        reports when the server stops answering and when it answers again.  ``read_token``
        returns the current token for each request, if the one of ``config`` gets renewed.  Every
        request has the ``headers``, whose names may repeat.  ``timeout_s`` replaces
        REQUEST_TIMEOUT_S, and limits the wait for the beginning of a stream.
        """
        self.config = config
        self._timeout_s = timeout_s
        self.rng = rng if rng is not None else real_rng()
        self._connector = connector
        self._network = network
        self._user_agent = user_agent
        self._session: aiohttp.ClientSession | None = None
        self._inflight = asyncio.Semaphore(max_inflight)
        self._notices = notices
        self._read_token = read_token
        self._extra_headers = headers
        # Receives the path and the text of each warning that the server has about a write.
        self.on_warning: Callable[[str, str], None] | None = None

    @property
    def replacements(self) -> int:
        """See ``ServerNotices.replacements``; 0 without notices."""
        return 0 if self._notices is None else self._notices.replacements

    async def __aenter__(self) -> RestClient:
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    def acting_as(self, config: KubeConfig) -> RestClient:
        """Return a new client that takes the same network, with other credentials."""
        return RestClient(config, rng=self.rng, user_agent=self._user_agent, network=self._network)

    async def close(self) -> None:
        """Close every connection; the client may be used again."""
        if self._session is not None:
            session, self._session = self._session, None
            await session.close()

    # Verbs

    async def get(
        self, resource: Resource, namespace: str, name: str, *, subresource: str = ""
    ) -> Object:
        """Read one object; ``namespace`` is empty for cluster-wide kinds."""
        return await self._object("GET", resource.path(namespace, name, subresource))

    async def list(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        label_selector: str = "",
        field_selector: str = "",
        resource_version: str = "",
        page: int = LIST_PAGE,
    ) -> ObjectList:
        """Read all matching objects, page by page; empty ``namespace`` is all of them.

        Items get the ``apiVersion`` and ``kind`` that lists leave out.  A list whose continue
        token expires half-way is read again in one piece.
        """
        path = resource.path(namespace)
        params = _selectors(label_selector, field_selector)
        if resource_version:
            params["resourceVersion"] = resource_version
        items: Objects = []
        first = params | ({"limit": str(page)} if page else {})
        query = first
        while True:
            try:
                document = await self._object("GET", path, params=query)
            except ApiError as error:
                if not (error.is_expired and "continue" in query):
                    raise
                items.clear()
                first = query = params
                continue
            items += document.get("items") or ()
            meta = document.get("metadata") or {}
            token = meta.get("continue")
            if not token:
                break
            query = {k: v for k, v in first.items() if k != "resourceVersion"}
            query["continue"] = token
        for item in items:
            item.setdefault("apiVersion", resource.api_version)
            item.setdefault("kind", resource.kind)
        return ObjectList(items, str(meta.get("resourceVersion", "")))

    async def create(
        self, resource: Resource, obj: Object, *, subresource: str = "", name: str = ""
    ) -> Object:
        """POST an object into its own ``metadata.namespace``; returns it as stored.

        With ``subresource`` (``binding``, ``eviction``) it is posted to that of the object
        called ``name`` (default: ``metadata.name``).
        """
        target = (name or name_of(obj)) if subresource else ""
        path = resource.path(namespace_of(obj), target, subresource)
        return await self._object("POST", path, body=obj)

    async def create_events(self, namespace: str, events: Objects) -> None:
        """Create many Events with one request; other servers than Podwire's reject it (415)."""
        headers = {"Content-Type": EVENT_BATCH}
        await self._object("POST", EVENTS.path(namespace), body={"items": events}, headers=headers)

    async def update(self, resource: Resource, obj: Object, *, subresource: str = "") -> Object:
        """PUT the whole object; ApiError Conflict if its resourceVersion is not the newest."""
        path = resource.path(namespace_of(obj), name_of(obj), subresource)
        return await self._object("PUT", path, body=obj)

    async def patch(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        body: Any,
        kind: PatchKind = "merge",
        *,
        subresource: str = "",
        field_manager: str = "",
        force: bool = False,
        strict: bool = False,
    ) -> Object:
        """PATCH an object; ``kind`` is the format of ``body`` (RFC 7386, strategic, RFC 6902, SSA).

        With ``strict`` the server rejects fields that it does not know, instead of dropping them.
        """
        params = {"fieldValidation": "Strict"} if strict else {}
        if field_manager or kind == "apply":
            params["fieldManager"] = field_manager or self._user_agent
        if kind == "apply":
            params["force"] = "true" if force else "false"
        path = resource.path(namespace, name, subresource)
        headers = {"Content-Type": PATCH_TYPES[kind]}
        return await self._object("PATCH", path, params=params, body=body, headers=headers)

    async def delete(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        *,
        grace_period_s: int | None = None,
        propagation_policy: str = "",
        uid: str = "",
        resource_version: str = "",
    ) -> Object:
        """DELETE an object; returns it (deletion is in progress) or a Status (it is gone).

        ``uid`` and ``resource_version`` are preconditions: ApiError Conflict if they differ.
        """
        options: Object = {"apiVersion": "v1", "kind": "DeleteOptions"}
        if grace_period_s is not None:
            options["gracePeriodSeconds"] = grace_period_s
        if propagation_policy:
            options["propagationPolicy"] = propagation_policy
        conditions = {"uid": uid, "resourceVersion": resource_version}
        if wanted := {k: v for k, v in conditions.items() if v}:
            options["preconditions"] = wanted
        return await self._object("DELETE", resource.path(namespace, name), body=options)

    @contextlib.asynccontextmanager
    async def watch(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        resource_version: str,
        label_selector: str = "",
        field_selector: str = "",
        timeout_s: int = 300,
        bookmarks: bool = True,
    ) -> AsyncGenerator[AsyncIterator[WatchBatch]]:
        """Open a watch: entering it waits for the response's headers, iterating gives batches.

        A batch contains the events of one read, in order.  The iterator ends when the server ends
        the watch (after about ``timeout_s``); ApiUnreachableError when the connection breaks,
        ApiError when the server rejects or sends an ERROR event (410 Expired: list again).
        """
        params = _selectors(label_selector, field_selector)
        params |= {"watch": "true", "timeoutSeconds": str(timeout_s)}
        if resource_version:
            params["resourceVersion"] = resource_version
        if bookmarks:
            params["allowWatchBookmarks"] = "true"
        timeout = aiohttp.ClientTimeout(
            total=None, sock_connect=REQUEST_TIMEOUT_S, sock_read=timeout_s + WATCH_SLACK_S
        )
        path = resource.path(namespace)
        response = await self._send("GET", path, params, None, None, timeout)
        try:
            if response.status != 200:
                raise self._failure(response.status, await response.read(), response.headers)
            async with contextlib.aclosing(self._batches(response, path)) as batches:
                yield batches
        finally:
            # A graceful TLS shutdown would outlast the loop of a program that is exiting.
            if response.connection is not None and response.connection.transport is not None:
                response.connection.transport.abort()
            response.close()

    async def raw(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, str] | None = None,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> RawResponse:
        """Send any request once; no retry, no error for a failure status."""
        async with self._inflight:
            return await self._once(method, path, params, body, headers)

    @contextlib.asynccontextmanager
    async def stream(
        self, path: str, *, params: Mapping[str, str], headers: Mapping[str, str] | None = None
    ) -> AsyncGenerator[aiohttp.StreamReader]:
        """GET an answer that may last; entering waits for its headers, with the verbs' errors."""
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=REQUEST_TIMEOUT_S)
        try:
            async with asyncio.timeout(self._timeout_s or None):
                response = await self._send("GET", path, params, None, headers, timeout)
        except TimeoutError as error:
            raise self._unreachable("GET", path, error, sent=True) from None
        try:
            if response.status >= 400:
                raise status_error(response.status, await response.read(), response.headers)
            yield response.content
        finally:
            response.close()

    async def web_socket(
        self, path: str, *, params: Sequence[tuple[str, str]], protocols: tuple[str, ...]
    ) -> aiohttp.ClientWebSocketResponse:
        """Open a WebSocket; raises aiohttp's errors, and StatusError if the URL is too long."""
        url = URL(self.config.server + path).extend_query(params)
        # A failed handshake would not keep the server's explanation.
        check_url_size(url.raw_path_qs)
        return await self._open().ws_connect(
            url, protocols=protocols, max_msg_size=0, headers=self._with_token(None)
        )

    # The wire

    async def _object(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, str] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
    ) -> Object:
        data = None
        if body is not None:
            data = dump_json(body)
            headers = headers or {"Content-Type": "application/json"}
        backoff = Backoff(_RETRY, self.rng)
        for remaining in range(MAX_TRIES - 1, -1, -1):
            try:
                answer = await self._exchange(method, path, params, data, headers)
            except ApiUnreachableError as error:
                if not remaining or (error.sent and method != "GET"):
                    raise
                await asyncio.sleep(backoff.next_delay_s())
                continue
            if answer.status < 400:
                return json_object(answer.body, method, path)
            failure = self._failure(answer.status, answer.body, answer.headers)
            wait_s = failure.retry_after_s
            retry = answer.status in (429, 503) and wait_s is not None
            if not retry or not remaining or wait_s is None or wait_s > MAX_RETRY_AFTER_S:
                raise failure
            await asyncio.sleep(max(wait_s, backoff.next_delay_s()))
        raise AssertionError("unreachable: the last try raises")

    def _failure(self, status: int, body: bytes, headers: Mapping[str, str]) -> ApiError:
        error = status_error(status, body, headers)
        if self._notices is not None and error.lacks_role:
            self._notices.denied(error.message)
        return error

    async def _exchange(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str] | None,
    ) -> RawResponse:
        async with self._inflight:
            return await self._once(method, path, params, data, headers)

    async def _once(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str] | None,
    ) -> RawResponse:
        timeout = aiohttp.ClientTimeout(total=self._timeout_s or REQUEST_TIMEOUT_S)
        response = await self._send(method, path, params, data, headers, timeout)
        try:
            body = await response.read()
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise self._unreachable(method, path, error, sent=True) from None
        finally:
            response.release()
        if self.on_warning is not None and method != "GET":
            for header in response.headers.getall("Warning", ()):
                self.on_warning(path, warning_text(header))
        return RawResponse(response.status, response.headers, body)

    async def _send(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str] | None,
        timeout: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        notices = self._notices
        try:
            response = await self._open().request(
                method,
                self.config.server + path,
                params=params,
                data=data,
                headers=self._with_token(headers),
                timeout=timeout,
                server_hostname=self.config.tls_server_name or None,
            )
        except aiohttp.ClientConnectorError as error:
            if notices is not None:
                notices.unreachable(f"{self.config.server}: {reason_of(error.os_error)}")
            raise self._unreachable(method, path, error, sent=False) from None
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            # The server may have closed just this connection; a failing new one would show more.
            if notices is not None and isinstance(error, TimeoutError):
                notices.unreachable(f"{self.config.server}: request timed out")
            raise self._unreachable(method, path, error, sent=True) from None
        if notices is not None:
            notices.answered()
        return response

    def _usual_headers(self) -> dict[str, str]:
        headers = {"Accept": "application/json", "User-Agent": self._user_agent}
        if self.config.token:
            headers["Authorization"] = f"Bearer {self.config.token}"
        return headers

    def _with_token(self, headers: Mapping[str, str] | None) -> Mapping[str, str] | None:
        if self._read_token is None or not (token := self._read_token()):
            return headers
        return {"Authorization": f"Bearer {token}", **(headers or {})}

    def _open(self) -> aiohttp.ClientSession:
        if self._session is None:
            context = self.config.ssl_context()
            # Watches keep their connections; max_inflight bounds the others.
            connector = self._connector or StackConnector(
                self._network or HostNetwork(),
                ssl=context,
                probing=CLIENT_GO,
                limit=0,
                keepalive_timeout=KEEPALIVE_S,
            )
            self._session = aiohttp.ClientSession(
                connector=connector,
                connector_owner=self._connector is None,
                headers=[*self._usual_headers().items(), *self._extra_headers],
                auto_decompress=True,
                skip_auto_headers=("Accept-Encoding",),
                cookie_jar=aiohttp.DummyCookieJar(),
            )
        return self._session

    async def _batches(
        self, response: aiohttp.ClientResponse, path: str
    ) -> AsyncGenerator[WatchBatch]:
        buffer = bytearray()
        try:
            async for data in response.content.iter_any():
                buffer += data
                end = buffer.rfind(b"\n")
                if end < 0:
                    if len(buffer) > MAX_WATCH_LINE_BYTES:
                        raise ApiUnreachableError(
                            f"watch {path}: a line exceeds {MAX_WATCH_LINE_BYTES} bytes",
                            sent=True,
                        )
                    continue
                lines = bytes(buffer[:end]).split(b"\n")
                del buffer[: end + 1]
                yield [watch_event(line, path) for line in lines if line.strip()]
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise self._unreachable("WATCH", path, error, sent=True) from None

    def _unreachable(
        self, method: str, path: str, error: BaseException, *, sent: bool
    ) -> ApiUnreachableError:
        tls_failure = tls_failure_of(error)
        if isinstance(error, aiohttp.ClientPayloadError):
            what = "the connection closed in the middle of the response"
        elif tls_failure is not None:
            what = str(tls_failure)
        else:
            what = str(error) or type(error).__name__
        return ApiUnreachableError(
            f"API server {self.config.server}: {method} {path}: {what}",
            sent=sent,
            logged=self._notices is not None,
            # The number in an error of TLS is OpenSSL's, not the socket's.
            errno=error.errno if isinstance(error, OSError) and not tls_failure else None,
            tls_failure=tls_failure,
        )


def _selectors(label_selector: str, field_selector: str) -> dict[str, str]:
    pairs = {"labelSelector": label_selector, "fieldSelector": field_selector}
    return {key: value for key, value in pairs.items() if value}
