"""The request type of all handlers.

A request arrives over HTTP, as part of a batch or heartbeat, or from a client in this process.
Only the first kind has a connection, which streaming responses and protocol upgrades need.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

from multidict import CIMultiDict, MultiDict

from podwire.agents.apiserver.config import MAX_BODY_BYTES
from podwire.emulator.kube.apimachinery.query import decode
from podwire.emulator.kube.apimachinery.routes import Route, route_of
from podwire.emulator.kube.apimachinery.status import bad_request, too_large

if TYPE_CHECKING:
    from collections.abc import Mapping

    from aiohttp import web
    from multidict import MultiMapping


@dataclass(slots=True)
class Request:
    """An API request, independent of its transport."""

    method: str
    # Percent-decoded, without the query.
    path: str
    # As the client wrote it, including the query.
    target: str
    _query: MultiMapping[str]
    headers: MultiMapping[str]
    # None for a chunked body.
    content_length: int | None
    # Controllers and kubelets discard warnings, so the server does not compute advice for them.
    wants_warnings: bool = False
    _body: bytes = b""
    _http: web.BaseRequest | None = None
    # For the response, also if that is an error.
    warnings: list[str] = field(default_factory=list)
    # None if the path names no resource.
    route: Route | None = field(init=False)

    def __post_init__(self) -> None:
        self.route = route_of(self.method, self.path, self._query)

    def decode[T](self, kind: type[T]) -> T:
        """Return the query as options of the given type; raises StatusError 400."""
        return decode(kind, self._query)

    @classmethod
    def from_http(cls, http: web.BaseRequest) -> Request:
        """Wrap a request that arrived on its own connection."""
        return cls(
            http.method, http.path, http.raw_path, http.query, http.headers, http.content_length,
            wants_warnings=True, _http=http,
        )  # fmt: skip

    @classmethod
    def in_memory(
        cls,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> Request:
        """Create a request without a connection; ``path`` is percent-encoded."""
        query, fields = MultiDict(params or {}), CIMultiDict(headers or {})
        return cls(method, unquote(path), path, query, fields, len(body), _body=body)

    @property
    def connection(self) -> web.BaseRequest:
        """The underlying HTTP request; raises StatusError 400 if there is none."""
        if self._http is None:
            raise bad_request(f"{self.method} {self.path} requires an HTTP connection")
        return self._http

    @property
    def peer_certificate(self) -> Any:
        """The verified client certificate as ``ssl`` decodes it, or None."""
        transport = None if self._http is None else self._http.transport
        return None if transport is None else transport.get_extra_info("peercert")

    async def read(self) -> bytes:
        """Return the body; raises StatusError 413 if it exceeds MAX_BODY_BYTES."""
        if (self.content_length or 0) > MAX_BODY_BYTES:
            raise too_large(MAX_BODY_BYTES)
        if self._http is None:
            return self._body
        chunks: list[bytes] = []
        size = 0
        try:
            async for chunk in self._http.content.iter_any():
                size += len(chunk)
                if size > MAX_BODY_BYTES:
                    raise too_large(MAX_BODY_BYTES)
                chunks.append(chunk)
        except OSError as error:
            # A connection can also end with a timeout or a TLS error.
            raise ConnectionResetError(f"the request was interrupted: {error}") from error
        return b"".join(chunks)
