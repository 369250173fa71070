"""Selects the listener, route and rule that serve a request.

The selection has two stages.  First, the request's port and host choose exactly one listener: of
those whose hostname covers the host, the most specific.  The routes of other listeners are never
considered, even if this listener has no rule for the request.

Then all matches of that listener's routes compete, and of those that the request meets, the one
with the highest precedence wins.  The order of rules and the age of routes only break ties.  For
``GET http://shop.test/cart/items``, these matches all apply, and each beats those below it::

    hostname    path                  method
    shop.test   PathPrefix /                    an exact hostname beats any path
    *.test      Exact /cart/items               an exact path beats a prefix
    *.test      PathPrefix /cart/items          a longer prefix beats a shorter one
    *.test      PathPrefix /cart      GET       then come the method, headers and parameters
    *.test      PathPrefix /cart
"""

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
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.references import Backend

_SLASHES: Final = re.compile("//+")
_ESCAPE: Final = re.compile("%[0-9A-Fa-f]{2}")
# Upstream leaves the rank of regular expressions to each implementation.  A prefix has rank 0.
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
        raw_path, _, _ = self.target.partition("?")
        path = escaped_path(_with_canonical_escapes(raw_path))
        return without_dot_segments(_SLASHES.sub("/", f"/{path}"))


class Match(NamedTuple):
    """The rule that serves a request."""

    listener: Listener
    route: Object
    # The index of the rule in its route, from 0.
    number: int
    rule: Object
    # The one of the rule's ``matches`` that the request meets.
    match: Object
    backends: tuple[Backend, ...]


class Unmatched(NamedTuple):
    """Why no rule serves a request, and how far the request got."""

    problem: GatewayProblem
    # The listener for the request's port and host, if there is one.
    listener: Listener | None = None
    # The routes of that listener that serve the host.
    routes: tuple[Object, ...] = ()


class _Precedence(NamedTuple):
    """The rank of a match.  Higher values win, and each field outweighs all later ones."""

    hostname: tuple[bool, int]
    path_type: int
    path_length: int
    has_method: bool
    header_count: int
    parameter_count: int


def escaped_path(path: str) -> str:
    """Escape the bytes that a path must not contain (RFC 3986); existing escapes are kept."""
    return quote(to_bytes(path), safe="/%!$&'()*+,;=:@[]")


def _with_canonical_escapes(path: str) -> str:
    """Decode needless escapes and capitalize the others: ``%61%2f`` becomes ``a%2F``."""

    def canonical(escape: re.Match[str]) -> str:
        return quote(unquote_to_bytes(escape.group()), safe="")

    return _ESCAPE.sub(canonical, path)


def matches_of(rule: Object) -> list[Object]:
    """Return the ``matches`` of a rule; a rule without any has one that every request meets."""
    return items(rule, "matches") or [{}]


def prefix_of(match: Object) -> str:
    """Return the path of a match without its trailing slash."""
    return _with_canonical_escapes(dig(match, "path", "value") or "/").rstrip("/")


def has_prefix(match: Object, path: str) -> bool:
    """Return whether a path begins with the whole segments of a match's path."""
    return f"{path}/".startswith(f"{prefix_of(match)}/")


def header_values(headers: Iterable[tuple[str, str]], name: str) -> list[str]:
    """Return the values of all headers with a name, whatever its case."""
    name = name.lower()
    return [value for key, value in headers if key.lower() == name]


def listener_for(table: Table, port: int, host: str) -> Listener | None:
    """Return the listener of a port whose hostname covers a host most specifically, or None.

    A listener with a problem is returned only if no working listener covers the host.
    """

    def rank(listener: Listener) -> tuple[bool, tuple[bool, int]]:
        return listener.problem is None, _specificity(listener.hostname)

    host = _normalized_host(host)
    candidates = [
        listener for listener in table.listeners_at(port) if covers(listener.hostname, host)
    ]
    return max(candidates, key=rank, default=None)


def accepts_handshake(table: Table, port: int, server_name: str) -> bool:
    """Return whether a working listener matches a client's SNI; clients may also send none."""
    if not server_name:
        return True
    listener = listener_for(table, port, server_name)
    return listener is not None and not listener.problem


def is_misdirected(table: Table, request: Request, server_name: str) -> bool:
    """Return whether a request's host belongs to another listener than its connection's SNI."""
    if not server_name:
        return False
    listener = listener_for(table, request.port, request.host)
    if listener is None or listener.problem:
        return False
    return listener is not listener_for(table, request.port, server_name)


def match_request(table: Table, request: Request) -> Match | Unmatched:
    """Return the rule that serves a request, or the reason why there is none."""
    host, port = _normalized_host(request.host), request.port
    if not table.listeners_at(port):
        return Unmatched(GatewayProblem("NoListener", f"no listener has port {port}"))
    listener = listener_for(table, port, host)
    if listener is None:
        message = f"no listener on port {port} serves {host}"
        return Unmatched(GatewayProblem("NoListenerHostname", message))
    if problem := table.problem or listener.problem:
        return Unmatched(problem, listener)
    return _match_on_listener(table, listener, request, host)


def _match_on_listener(
    table: Table, listener: Listener, request: Request, host: str
) -> Match | Unmatched:
    """Return the rule with the highest precedence among the routes of one listener."""
    path = request.path
    routes_for_host = []
    best: Match | None = None
    best_precedence: _Precedence | None = None
    for parent in table.parents:
        hostnames = [name for name in parent.hostnames.get(listener.name, ()) if covers(name, host)]
        if not hostnames:
            continue
        routes_for_host.append(parent.route)
        for number, rule in enumerate(items(parent.route, "spec", "rules")):
            for match in matches_of(rule):
                if not _meets(match, request, path):
                    continue
                precedence = _precedence(match, hostnames)
                # A tie keeps the earlier match, which is the first rule of the oldest route.
                if best_precedence is None or precedence > best_precedence:
                    backends = parent.backends[number]
                    best = Match(listener, parent.route, number, rule, match, backends)
                    best_precedence = precedence
    if best is not None:
        return best
    if not routes_for_host:
        message = f"no route of the listener {listener.name} serves {host}"
        return Unmatched(GatewayProblem("NoRouteHostname", message), listener)
    message = f"no rule for {host} matches {request.method} {request.target}"
    return Unmatched(GatewayProblem("NoRule", message), listener, tuple(routes_for_host))


def _normalized_host(host: str) -> str:
    return host.lower().removesuffix(".")


def _specificity(hostname: str) -> tuple[bool, int]:
    """Return a key that ranks exact names above wildcards, and longer names above shorter ones."""
    return not hostname.startswith("*"), len(hostname)


def _precedence(match: Object, hostnames: Iterable[str]) -> _Precedence:
    """Return the rank of a match; ``hostnames`` are those of its route that cover the host."""
    return _Precedence(
        hostname=max(map(_specificity, hostnames)),
        path_type=_PATH_RANKS.get(dig(match, "path", "type"), 0),
        path_length=len(prefix_of(match)),
        has_method="method" in match,
        header_count=len(_header_conditions(match)),
        parameter_count=len(_parameter_conditions(match)),
    )


def _header_conditions(match: Object) -> dict[str, Object]:
    """Return the conditions on headers by lowercase name; only the first for a name counts."""
    conditions: dict[str, Object] = {}
    for condition in items(match, "headers"):
        conditions.setdefault(condition["name"].lower(), condition)
    return conditions


def _parameter_conditions(match: Object) -> dict[str, Object]:
    """Return the conditions on query parameters by name; only the first for a name counts."""
    conditions: dict[str, Object] = {}
    for condition in items(match, "queryParams"):
        conditions.setdefault(condition["name"], condition)
    return conditions


def _meets(match: Object, request: Request, path: str) -> bool:
    """Return whether a request, whose normalized path is ``path``, meets all of a match."""
    return (
        _meets_path(match, path)
        and match.get("method", request.method) == request.method
        and _meets_headers(match, request)
        and _meets_parameters(match, request)
    )


def _meets_path(match: Object, path: str) -> bool:
    condition = match.get("path") or {}
    if condition.get("type") not in ("Exact", "RegularExpression"):
        return has_prefix(match, path)
    value = _with_canonical_escapes(condition.get("value", "/"))
    return _meets_value(condition | {"value": value}, path)


def _meets_headers(match: Object, request: Request) -> bool:
    for name, condition in _header_conditions(match).items():
        # A repeated header is the same as one with a list of values (RFC 9110 section 5.3).
        values = header_values(request.headers, name)
        if not values or not _meets_value(condition, ",".join(values)):
            return False
    return True


def _meets_parameters(match: Object, request: Request) -> bool:
    _, _, query = request.target.partition("?")
    first_values: dict[str, str] = {}
    for name, value in parse_qsl(query, keep_blank_values=True, errors="surrogateescape"):
        first_values.setdefault(name, value)
    for name, condition in _parameter_conditions(match).items():
        if name not in first_values or not _meets_value(condition, first_values[name]):
            return False
    return True


def _meets_value(condition: Object, value: str) -> bool:
    """Return whether a whole value meets a condition; an invalid expression matches nothing."""
    if condition.get("type") != "RegularExpression":
        return bool(condition["value"] == value)
    try:
        return compile_regexp(f"^(?:{condition['value']})$").matches(value)
    except UsageError:
        return False
