"""The proxy's decisions: nginx's configuration for the listeners, and each request's outcome."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.base.http_urls import authority_of, origin_form
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.gateway.attachment import ANY_HOST
from podwire.emulator.kube.gateway.filters import Redirect, apply_filters
from podwire.emulator.kube.gateway.matching import (
    Request,
    Unmatched,
    accepts_handshake,
    is_misdirected,
    match_request,
)
from podwire.emulator.userland.nginx.core.response import Forward
from podwire.emulator.userland.nginx.core.upstream import Peer, Upstream

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.references import Backend
    from podwire.emulator.userland.nginx.core.response import Outcome
    from podwire.emulator.userland.nginx.core.visit import Visit

CONNECT_TIMEOUT_S: Final = 5.0
READ_TIMEOUT_S: Final = 60.0
# Unlike nginx, the proxy treats hop-by-hop headers as the standard says.
_FORWARDING: Final = Forwarding()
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
    parts = [_HEAD, f"  server {{ listen {health_port}; listen [::]:{health_port}; {health} }}\n"]
    # The first server of a port gets the names that no other has.
    for each in sorted(listeners, key=lambda each: each.hostname != ANY_HOST):
        port = f"{each.port} ssl" if each.name in files else each.port
        lines = [f"listen {port}", f"listen [::]:{port}"]
        if each.hostname != ANY_HOST:
            lines.append(f"server_name {each.hostname}")
        if path := files.get(each.name):
            lines += [f"ssl_certificate {path}", f"ssl_certificate_key {path}"]
        parts.append(f"  server {{ {'; '.join(lines)}; }}\n")
    return "".join([*parts, "}\n"])


class Router:
    """Handles requests by the current ``table``; without one, each gets 404."""

    def __init__(self) -> None:
        self._table: Table | None = None
        self._upstreams: dict[Backend, Upstream] = {}

    def update(self, table: Table | None) -> None:
        """Replace the table; unchanged backends continue their round robin."""
        self._table, before = table, self._upstreams
        self._upstreams = {
            each: before.get(each)
            or Upstream(each.name, [Peer(*endpoint, max_fails=0) for endpoint in each.endpoints])
            for parent in (table.parents if table else ())
            for rule in parent.backends
            for each in rule
        }

    def serves_name(self, port: int, server_name: str) -> bool:
        """Return whether a TLS handshake with this SNI may succeed."""
        return self._table is not None and accepts_handshake(self._table, port, server_name)

    def handle(self, visit: Visit) -> Outcome:
        """Return the response, or the request to a backend; the access log names the cause."""
        request = _request_of(visit)
        if self._table is None:
            return visit.fail(404)
        server_name = visit.value("ssl_server_name")
        if is_misdirected(self._table, request, server_name):
            visit.set_variable("route", f"the TLS server name {server_name} has another listener")
            return visit.fail(421)
        match = match_request(self._table, request)
        if isinstance(match, Unmatched):
            visit.set_variable("route", match.problem.message)
            return visit.fail(404)
        rule = f"{key_of(match.route)} rules[{match.number}]"
        visit.set_variable("route", rule)
        # Filters come after the proxy's own headers, so that they can change those too.
        sent = apply_filters(match, request._replace(headers=_forwarded(visit)))
        if isinstance(sent, Redirect):
            return visit.redirected(*sent)
        backend = by_weight(match.backends, int(visit.request.identifier, 16))
        if backend is None or backend.problem:
            cause = backend.problem.message if backend and backend.problem else "no backend"
            visit.set_variable("route", f"{rule}: {cause}")
            return visit.fail(500)
        if not backend.endpoints:
            visit.set_variable("route", f"{rule}: {backend.name} has no ready endpoints")
            return visit.fail(503)
        visit.request = visit.request._replace(headers=sent.headers)
        return Forward(
            upstream=self._upstreams[backend],
            host=backend.name,
            port=backend.port,
            tls=False,
            method=sent.method,
            target=sent.target,
            version="1.1",
            send_body=True,
            max_body=visit.max_body(),
            connect_s=CONNECT_TIMEOUT_S,
            read_s=READ_TIMEOUT_S,
            tries=0,
            retry_on=frozenset(("error", "timeout")),
            ends_with_client=True,
            responses=_FORWARDING,
        )


def by_weight(backends: Sequence[Backend], draw: int) -> Backend | None:
    """Return the backend into whose share a large random number falls; None without weights."""
    draw %= sum(each.weight for each in backends) or 1
    for each in backends:
        if draw < each.weight:
            return each
        draw -= each.weight
    return None


def _request_of(visit: Visit) -> Request:
    request = visit.request
    target = origin_form(request.target)
    host = visit.host or request.server[0]
    return Request(request.server[1], host, target, request.method, request.headers)


def _forwarded(visit: Visit) -> tuple[tuple[str, str], ...]:
    request = visit.request
    host = authority_of(request.target) or request.header("Host")
    own = {
        "host": host,
        "x-forwarded-for": visit.value("proxy_add_x_forwarded_for"),
        "x-forwarded-host": host,
        "x-forwarded-port": str(request.server[1]),
        "x-forwarded-proto": visit.value("scheme"),
    }
    kept = [each for each in _FORWARDING.apply(request.headers) if each[0].lower() not in own]
    return (*kept, *((name.title(), value) for name, value in own.items() if value))
