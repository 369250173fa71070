"""The proxy's decisions: nginx's configuration for the listeners, and each request's outcome.

nginx.conf has only the listeners: their ports, server names and certificates.  Routes are not
translated into locations, whose precedence differs from Gateway API's.  Instead, nginx passes each
request to ``Router.handle``, so a change of routes or endpoints needs no reload.
"""

from __future__ import annotations

import functools
import hashlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.http_forwarding import Forwarding, connection_options
from podwire.emulator.base.http_urls import authority_of, origin_form
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.gateway.attachment import ANY_HOST
from podwire.emulator.kube.gateway.filters import (
    Redirect,
    apply_filters,
    mirrored_requests,
    response_headers,
)
from podwire.emulator.kube.gateway.matching import Matcher, Request, Unmatched, header_values
from podwire.emulator.kube.gateway.support import CONNECT_TIMEOUT_S
from podwire.emulator.kube.gateway.timeouts import Timeouts, timeouts_of
from podwire.emulator.userland.nginx.core.response import Forward
from podwire.emulator.userland.nginx.core.upstream import Peer, Upstream

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.matching import Match
    from podwire.emulator.kube.gateway.mirrors import Mirror
    from podwire.emulator.kube.gateway.references import Backend
    from podwire.emulator.userland.nginx.core.response import Outcome
    from podwire.emulator.userland.nginx.core.visit import Visit

# How long a backend may be silent, if its rule has no ``timeouts``.
READ_TIMEOUT_S: Final = 60.0
# Unlike nginx, the proxy treats hop-by-hop headers as the standard says.
_FORWARDING: Final = Forwarding()
_METHODS_WITH_BODY: Final = ("POST", "PUT", "PATCH")
_HEAD: Final = """\
# Written by the Gateway's proxy, which matches routes itself; changes are lost.
events { worker_connections 16384; }
http {
  server_tokens off;
  client_max_body_size 0;
  large_client_header_buffers 4 1m;
  ignore_invalid_headers off;
  proxy_set_header Host $http_host;
  proxy_redirect off;
  log_format gateway '$remote_addr [$time_local] "$request" $status $body_bytes_sent $host \
$request_time [$route] $upstream_addr';
  access_log /dev/stdout gateway;
  error_log /dev/stderr notice;
"""


def configuration(listeners: Sequence[Listener], files: Mapping[str, str], health_port: int) -> str:
    """Return nginx.conf; ``files`` has the certificate of each HTTPS listener, by its name."""
    health = 'access_log off; set $route ""; return 200 "ok";'
    lines = [f"  server {{ listen {health_port}; listen [::]:{health_port}; {health} }}\n"]
    # nginx gives the first server of a port the names that no other has.
    for listener in sorted(listeners, key=lambda listener: listener.hostname != ANY_HOST):
        lines.append(_server_block(listener, files.get(listener.name)))
    return _HEAD + "".join(lines) + "}\n"


def _server_block(listener: Listener, certificate_file: str | None) -> str:
    """Return the line of nginx.conf for one listener; its file also contains the key."""
    port = f"{listener.port} ssl" if certificate_file else str(listener.port)
    directives = [f"listen {port}", f"listen [::]:{port}"]
    if listener.hostname != ANY_HOST:
        directives.append(f"server_name {listener.hostname}")
    if certificate_file:
        directives.append(f"ssl_certificate {certificate_file}")
        directives.append(f"ssl_certificate_key {certificate_file}")
    return f"  server {{ {'; '.join(directives)}; }}\n"


class Copy(NamedTuple):
    """The copy of a request for a mirror, which one endpoint of ``upstream`` is to get."""

    backend: Backend
    upstream: Upstream
    request: Request


class Router:
    """Handles requests by the Gateway's current table; without one, each gets 404."""

    def __init__(self, send_copy: Callable[[Copy, bytes], None]) -> None:
        """``send_copy`` gets each mirrored request with its body, and must not wait."""
        self._send_copy = send_copy
        self._matcher: Matcher | None = None
        self._upstreams: dict[Backend, Upstream] = {}

    def update(self, table: Table | None) -> None:
        """Replace the table; unchanged backends continue their round robin."""
        previous = self._upstreams
        self._matcher = None if table is None else Matcher(table)
        self._upstreams = {}
        if table is None:
            return
        for parent in table.parents:
            for backend in parent.all_backends():
                self._upstreams[backend] = previous.get(backend) or _upstream_of(backend)

    def serves_name(self, port: int, server_name: str) -> bool:
        """Return whether a TLS handshake with this SNI may succeed."""
        return self._matcher is not None and self._matcher.accepts_handshake(port, server_name)

    def handle(self, visit: Visit) -> Outcome:
        """Return the response, or the request to a backend; the access log names the cause.

        nginx may call it twice for a request, so it has no effects outside of the visit.
        """
        if self._matcher is None:
            return visit.fail(404)
        request = _request_of(visit)
        server_name = visit.value("ssl_server_name")
        if self._matcher.is_misdirected(request, server_name):
            return _fail(visit, 421, f"the TLS server name {server_name} has another listener")
        match = self._matcher.match(request)
        if isinstance(match, Unmatched):
            return _fail(visit, 404, match.problem.message)
        return self._serve(visit, match, request)

    def _serve(self, visit: Visit, match: Match, request: Request) -> Outcome:
        """Choose one of the matched rule's backends, and apply the filters of both."""
        rule_name = f"{key_of(match.route)} rules[{match.number}]"
        visit.set_variable("route", rule_name)
        # nginx's $request_id is a random hexadecimal number.
        index = by_weight(match.backends, int(visit.request.identifier, 16))
        backend = None if index is None else match.backends[index]
        if backend is not None and backend.problem:
            # The filters of an invalid backend do not apply.
            index = None

        # Filters come after the proxy's own headers, so that they can change those too.
        request = request._replace(headers=_headers_for_backend(visit))
        visit.filter_headers = functools.partial(response_headers, match.rule, index)
        if match.mirrors:
            self._add_mirrors(visit, match, request, index)
        filtered = apply_filters(match, request, index)
        if isinstance(filtered, Redirect):
            return visit.redirected(filtered.status, filtered.location)

        if backend is None:
            return _fail(visit, 500, f"{rule_name}: no backend")
        if backend.problem:
            return _fail(visit, 500, f"{rule_name}: {backend.problem.message}")
        if not backend.endpoints:
            return _fail(visit, 503, f"{rule_name}: {backend.name} has no ready endpoints")
        return self._forward(visit, backend, filtered, timeouts_of(match.rule))

    def _forward(
        self, visit: Visit, backend: Backend, filtered: Request, timeouts: Timeouts | None
    ) -> Forward:
        """Return the request to a backend; a rule's timeouts replace the default one."""
        limits = timeouts or Timeouts(request_s=None, backend_request_s=None)
        upgrades = _asks_for_websocket(visit)
        visit.request = visit.request._replace(headers=filtered.headers)
        return Forward(
            upstream=self._upstreams[backend],
            host=backend.name,
            port=backend.port,
            tls=False,
            method=filtered.method,
            target=filtered.target,
            version="1.1",
            send_body=True,
            max_body=visit.max_body(),
            connect_s=CONNECT_TIMEOUT_S,
            read_s=READ_TIMEOUT_S if timeouts is None else None,
            tries=0,  # no limit
            retry_on=frozenset(("error", "timeout")),
            ends_with_client=True,
            responses=_FORWARDING,
            total_s=limits.request_s,
            attempt_s=limits.backend_request_s,
            upgrades=upgrades,
        )

    def _add_mirrors(
        self, visit: Visit, match: Match, request: Request, backend_index: int | None
    ) -> None:
        """Arrange that a request's copies are sent when its body has arrived."""
        copies = []
        for mirror, copied in mirrored_requests(match, request, backend_index):
            backend = mirror.backend
            if not backend.problem and is_sampled(mirror, visit.request.identifier):
                copies.append(Copy(backend, self._upstreams[backend], copied))

        def send_copies(body: bytes) -> None:
            for copy in copies:
                self._send_copy(copy, body)

        if copies:
            visit.on_body = send_copies


def by_weight(backends: Sequence[Backend], draw: int) -> int | None:
    """Return the index of the backend whose share has a large random number; None if none has."""
    total_weight = sum(backend.weight for backend in backends)
    if total_weight == 0:
        return None
    position = draw % total_weight
    for index, backend in enumerate(backends):
        if position < backend.weight:
            return index
        position -= backend.weight
    return None


def copy_headers(request: Request, body: bytes) -> list[tuple[str, str]]:
    """Return the headers with which a copy is sent, on a dedicated connection."""
    headers = _FORWARDING._replace(drops=("expect",)).apply(request.headers)
    if not header_values(headers, "Host"):
        headers.append(("Host", request.host))
    if body or request.method in _METHODS_WITH_BODY:
        headers.append(("Content-Length", str(len(body))))
    return [*headers, ("Connection", "close")]


def is_sampled(mirror: Mirror, request_id: str) -> bool:
    """Return whether a mirror copies a request, independently of the backend and other mirrors."""
    digest = hashlib.sha256(f"{request_id} {mirror.place}".encode()).digest()
    return int.from_bytes(digest) % mirror.denominator < mirror.numerator


def _asks_for_websocket(visit: Visit) -> bool:
    request = visit.request
    return (
        request.protocol == "HTTP/1.1"
        and request.header("Upgrade").lower() == "websocket"
        and "upgrade" in connection_options(request.headers)
    )


def _upstream_of(backend: Backend) -> Upstream:
    # Readiness alone decides which endpoints get requests, so nginx must not count failures.
    peers = [Peer(address, port, max_fails=0) for address, port in backend.endpoints]
    return Upstream(backend.name, peers)


def _fail(visit: Visit, status: int, cause: str) -> Outcome:
    """Return an error response, and pass its cause to the access log."""
    visit.set_variable("route", cause)
    return visit.fail(status)


def _request_of(visit: Visit) -> Request:
    """Convert nginx's request to the matcher's; one without a host is for the proxy's address."""
    request = visit.request
    address, port = request.server
    return Request(
        port=port,
        host=visit.host or address,
        target=origin_form(request.target),
        method=request.method,
        headers=request.headers,
    )


def _headers_for_backend(visit: Visit) -> tuple[tuple[str, str], ...]:
    """Return the client's end-to-end headers, with the proxy's Host and X-Forwarded ones last."""
    request = visit.request
    _, port = request.server
    host = authority_of(request.target) or request.header("Host")
    own_headers = {
        "host": host,
        "x-forwarded-for": visit.value("proxy_add_x_forwarded_for"),
        "x-forwarded-host": host,
        "x-forwarded-port": str(port),
        "x-forwarded-proto": visit.value("scheme"),
    }
    received = _FORWARDING.apply(request.headers)
    kept = [(name, value) for name, value in received if name.lower() not in own_headers]
    added = [(name.title(), value) for name, value in own_headers.items() if value]
    return (*kept, *added)
