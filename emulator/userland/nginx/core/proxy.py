"""``proxy_pass``: the upstream request, and the response to the client."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.base.http_urls import origin_form
from podwire.emulator.net.addr import address_or_none, unbracketed
from podwire.emulator.userland.nginx.core.arguments import seconds_of
from podwire.emulator.userland.nginx.core.config import host_and_port
from podwire.emulator.userland.nginx.core.content import with_charset
from podwire.emulator.userland.nginx.core.response import Forward
from podwire.emulator.userland.nginx.core.scope import Location
from podwire.emulator.userland.nginx.core.uri import escaped

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.response import Headers, Outcome
    from podwire.emulator.userland.nginx.core.scope import Scope
    from podwire.emulator.userland.nginx.core.syntax import Directive
    from podwire.emulator.userland.nginx.core.visit import Visit

DEFAULT_TIMEOUT: Final = "60s"
# Headers that nginx sets itself, unless ``proxy_set_header`` does.
_DEFAULTS: Final = {"Host": "$proxy_host", "Connection": "close"}
# nginx ignores the names in Connection, and knows only some of the hop-by-hop headers.
_UNKNOWN_TO_NGINX: Final = (
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "trailer",
)
_REQUESTS: Final = Forwarding(
    drops=("host", "expect"), passes=_UNKNOWN_TO_NGINX, obeys_connection=False
)
_RESPONSES: Final = Forwarding(passes=(*_UNKNOWN_TO_NGINX, "te", "upgrade"), obeys_connection=False)
# Headers of the other server that the client does not get, or gets from nginx itself.
_HIDDEN: Final = frozenset(
    (
        *("date", "server", "x-pad", "x-accel-expires", "x-accel-redirect", "x-accel-limit-rate"),
        *("x-accel-buffering", "x-accel-charset"),
    )
)


def forward(visit: Visit, directive: Directive, place: Scope) -> Outcome:
    """The request that ``proxy_pass`` makes of this one."""
    dynamic = "$" in directive.args[0]
    url = visit.fill(directive.args[0])
    scheme, separator, rest = url.partition("://")
    if not separator or scheme.lower() not in ("http", "https"):
        visit.log_error(f'invalid URL prefix in "{url}"')
        return visit.fail(500)
    where, slash, path = rest.partition("/")
    tls = scheme.lower() == "https"
    group = visit.site.upstreams.get(where)
    try:
        host, port = host_and_port(where, 443 if tls else 80)
    except UsageError as error:
        visit.log_error(f'{error} in upstream "{rest}"')
        return visit.fail(500)
    visit.proxy_host, visit.proxy_port = where, str(port)
    if not dynamic or group is not None:
        group = group or visit.site.upstreams[f"{host}:{port}"]
    elif visit.scope.one("resolver") is None and address_or_none(unbracketed(host)) is None:
        visit.log_error(f"no resolver defined to resolve {host}")
        return visit.fail(502)
    scope = visit.scope
    retry = scope.one("proxy_next_upstream")
    return Forward(
        upstream=group,
        host=unbracketed(host),
        port=port,
        tls=tls,
        method=scope.word("proxy_method", visit.method),
        target=_target(visit, f"/{path}" if slash else "", place, dynamic=dynamic),
        version=scope.word("proxy_http_version", "1.0"),
        send_body=scope.is_on("proxy_pass_request_body", default=True),
        max_body=visit.max_body(),
        connect_s=seconds_of(scope.word("proxy_connect_timeout", DEFAULT_TIMEOUT)),
        read_s=seconds_of(scope.word("proxy_read_timeout", DEFAULT_TIMEOUT)),
        tries=int(scope.word("proxy_next_upstream_tries", "0")),
        retry_on=frozenset(retry.args if retry else ("error", "timeout")),
        ends_with_client=not scope.is_on("proxy_ignore_client_abort", default=False),
        responses=_RESPONSES,
    )


def _target(visit: Visit, path: str, place: Scope, *, dynamic: bool) -> str:
    """The request target: with a path in ``proxy_pass``, that replaces the location's."""
    if dynamic and path:
        return path
    if not path and visit.unchanged:
        return origin_form(visit.request.target)
    query = f"?{visit.args}" if visit.args else ""
    if path and visit.in_location and isinstance(place, Location):
        rest = visit.uri[len(place.name) :]
        # nginx escapes the path only if it has decoded or changed it.
        is_raw = visit.unchanged and "%" not in visit.request.target.partition("?")[0]
        return path + (rest if is_raw else escaped(rest)) + query
    return escaped(visit.uri) + query


def request_headers(visit: Visit) -> Headers:
    """The headers for the other server, once the request's body is known."""
    own = [(each.args[0], each.args[1]) for each in visit.scope.all("proxy_set_header")]
    names = {name.lower() for name, _ in own}
    found = [(name, visit.fill(value)) for name, value in own]
    for name, value in _DEFAULTS.items():
        if name.lower() not in names:
            found.append((name, visit.fill(value)))
    if "content-length" not in names and (visit.body or visit.has_length):
        found.append(("Content-Length", str(len(visit.body))))
    # An empty ``proxy_set_header`` removes a header, but the client's empty headers are sent.
    found = [(name, value) for name, value in found if value]
    if visit.scope.is_on("proxy_pass_request_headers", default=True):
        passed = _REQUESTS.apply(visit.request.headers)
        found += [(name, value) for name, value in passed if name.lower() not in names]
    return tuple(found)


def with_upgrade(headers: Headers) -> Headers:
    """Return the headers of a request or response that switches to the WebSocket protocol."""
    kept = [(name, value) for name, value in headers if name.lower() != "connection"]
    return (*kept, ("Connection", "Upgrade"), ("Upgrade", "websocket"))


def relayed(visit: Visit, request: Forward, status: int, reason: str, headers: Headers) -> Outcome:
    """The answer to the client, for that of the other server; its body follows."""
    scope = visit.scope
    visit.upstream_headers = headers
    intercept = status >= 300 and scope.is_on("proxy_intercept_errors", default=False)
    if intercept and any(str(status) in each.args[:-1] for each in scope.all("error_page")):
        return visit.fail(status)
    hidden = {each.args[0].lower() for each in scope.all("proxy_hide_header")} | _HIDDEN
    hidden -= {each.args[0].lower() for each in scope.all("proxy_pass_header")}
    kept, location, kind, length = [], "", "", None
    for name, value in headers:
        if name.lower() == "content-length" and value.isascii() and value.isdecimal():
            length = int(value)
    for name, value in request.responses.apply(headers):
        match name.lower():
            case "content-type":
                kind = value
            case "location":
                changed = _redirect(visit, value)
                if changed is not None and changed.startswith("/"):
                    location = changed
                else:
                    kept.append((name, value if changed is None else changed))
            case other if other not in hidden:
                kept.append((name, value))
    return visit.response(
        status,
        None,
        kind=with_charset(scope, kind),
        location=location,
        headers=tuple(kept),
        reason=reason,
        length=length,
    )


def _redirect(visit: Visit, location: str) -> str | None:
    """The Location for the client after ``proxy_redirect``; None if it stays."""
    rules = [each.args for each in visit.scope.all("proxy_redirect")] or [("default",)]
    for rule in rules:
        if rule == ("off",):
            return None
        if rule != ("default",):
            old, new = visit.fill(rule[0]), visit.fill(rule[1])
        else:
            proxy, place = visit.handler("proxy_pass")
            if proxy is None or "$" in proxy.args[0] or not isinstance(place, Location):
                continue
            old, new = proxy.args[0], place.name
            if "/" not in old.partition("://")[2]:
                old, new = old + "/", "/"
        if location.startswith(old):
            return new + location[len(old) :]
    return None
