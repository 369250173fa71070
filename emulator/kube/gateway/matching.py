"""Selects the listener, route and rule for a request."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import parse_qsl, quote, unquote_to_bytes

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.regexp import compile_regexp
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.base.http_urls import without_dot_segments
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.gateway.attachment import covers
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.references import Backend

_SLASHES: Final = re.compile("//+")
_ESCAPE: Final = re.compile("%[0-9A-Fa-f]{2}")
# Upstream leaves the rank of regular expressions to each implementation.
_PATH_RANKS: Final = {"Exact": 2, "RegularExpression": 1}


class Request(NamedTuple):
    """A request at a port; ``host`` has no port, and ``target`` is the path with the query."""

    port: int
    host: str
    target: str = "/"
    method: str = "GET"
    headers: tuple[tuple[str, str], ...] = ()

    @property
    def path(self) -> str:
        """The path without dot segments and repeated slashes, and with only necessary escapes."""
        path = escaped_path(_canonical(self.target.partition("?")[0]))
        return without_dot_segments(_SLASHES.sub("/", f"/{path}"))


class Match(NamedTuple):
    """The rule that serves a request; ``number`` counts from 0, and ``match`` is the one met."""

    listener: Listener
    route: Object
    number: int
    rule: Object
    match: Object
    backends: tuple[Backend, ...]


class Unmatched(NamedTuple):
    """Why no rule serves a request; ``routes`` are those of the listener for its host."""

    problem: GatewayProblem
    listener: Listener | None = None
    routes: tuple[Object, ...] = ()


def escaped_path(path: str) -> str:
    """Escape the bytes that a path must not contain (RFC 3986); existing escapes are kept."""
    return quote(to_bytes(path), "/%!$&'()*+,;=:@[]")


def _canonical(path: str) -> str:
    def escape(found: re.Match[str]) -> str:
        return quote(unquote_to_bytes(found[0]), safe="")

    return _ESCAPE.sub(escape, path)


def prefix_of(match: Object) -> str:
    """Return the path of a match without its trailing slash."""
    return _canonical(dig(match, "path", "value") or "/").rstrip("/")


def _specificity(hostname: str) -> tuple[bool, int]:
    return not hostname.startswith("*"), len(hostname)


def listener_for(table: Table, port: int, host: str) -> Listener | None:
    """Return the most specific listener for a host name; those that work come first."""
    host = host.lower().removesuffix(".")
    found = [each for each in table.listeners if each.port == port and covers(each.hostname, host)]
    return max(
        found, key=lambda each: (not each.problem, _specificity(each.hostname)), default=None
    )


def accepts_handshake(table: Table, port: int, server_name: str) -> bool:
    """Return whether a working listener matches a client's SNI; clients may also send none."""
    listener = listener_for(table, port, server_name)
    return not server_name or (listener is not None and not listener.problem)


def is_misdirected(table: Table, request: Request, server_name: str) -> bool:
    """Return whether a request's host belongs to another listener than its connection's SNI."""
    listener = listener_for(table, request.port, request.host)
    if not server_name or listener is None or listener.problem:
        return False
    return listener is not listener_for(table, request.port, server_name)


def match_request(table: Table, request: Request) -> Match | Unmatched:
    """Return the rule with the highest precedence on the most specific listener."""
    host, port = request.host.lower().removesuffix("."), request.port
    if not any(each.port == port for each in table.listeners):
        return Unmatched(GatewayProblem("NoListener", f"no listener has port {port}"))
    listener = listener_for(table, port, host)
    if listener is None:
        return Unmatched(
            GatewayProblem("NoListenerHostname", f"no listener on port {port} serves {host}")
        )
    if problem := table.problem or listener.problem:
        return Unmatched(problem, listener)
    routes, path = [], request.path
    found: list[tuple[tuple[object, ...], Match]] = []
    for parent in table.parents:
        names = [each for each in parent.hostnames.get(listener.name, ()) if covers(each, host)]
        if not names:
            continue
        routes.append(parent.route)
        for number, rule in enumerate(items(parent.route, "spec", "rules")):
            for each in items(rule, "matches") or [{}]:
                if _has_path(each, path) and _has_details(each, request):
                    match = Match(
                        listener, parent.route, number, rule, each, parent.backends[number]
                    )
                    found.append(((max(map(_specificity, names)), *_rank(each)), match))
    if found:
        # Of equal ranks, max returns the first: the oldest route's first rule.
        return max(found, key=lambda each: each[0])[1]
    if not routes:
        text = f"no route of the listener {listener.name} serves {host}"
        return Unmatched(GatewayProblem("NoRouteHostname", text), listener)
    text = f"no rule for {host} matches {request.method} {request.target}"
    return Unmatched(GatewayProblem("NoRule", text), listener, tuple(routes))


def _conditions(match: Object) -> tuple[dict[str, Object], dict[str, Object]]:
    """Return the conditions on headers and on the query; only the first for each name counts."""
    headers = {each["name"].lower(): each for each in reversed(items(match, "headers"))}
    return headers, {each["name"]: each for each in reversed(items(match, "queryParams"))}


def _rank(match: Object) -> tuple[int, ...]:
    kind = _PATH_RANKS.get(dig(match, "path", "type"), 0)
    return kind, len(prefix_of(match)), "method" in match, *map(len, _conditions(match))


def _has_path(match: Object, path: str) -> bool:
    wanted = match.get("path") or {}
    if wanted.get("type") not in _PATH_RANKS:
        return f"{path}/".startswith(f"{prefix_of(match)}/")
    return _has_value(wanted | {"value": _canonical(wanted.get("value", "/"))}, path)


def _has_details(match: Object, request: Request) -> bool:
    headers, parameters = _conditions(match)
    for name, wanted in headers.items():
        values = [value for key, value in request.headers if key.lower() == name]
        if not values or not _has_value(wanted, ",".join(values)):
            return False
    query = parse_qsl(
        request.target.partition("?")[2], keep_blank_values=True, errors="surrogateescape"
    )
    first = dict(reversed(query))
    return match.get("method", request.method) == request.method and all(
        name in first and _has_value(wanted, first[name]) for name, wanted in parameters.items()
    )


def _has_value(wanted: Object, value: str) -> bool:
    if wanted.get("type") != "RegularExpression":
        return bool(wanted["value"] == value)
    try:
        return compile_regexp(f"^(?:{wanted['value']})$").matches(value)
    except UsageError:
        return False
