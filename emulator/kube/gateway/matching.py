"""Selects the listener, route and rule that serve a request.

The selection has two stages.  First, the request's port and host choose exactly one listener: of
those whose hostname covers the host, the most specific.  The routes of other listeners are never
considered, even if this listener has no rule for the request.

Then all matches of that listener's routes compete, and of those that the request meets, the one
with the highest precedence wins.  The order of rules and the age of routes only break ties.  For
``GET http://shop.test/cart/items``, these matches all apply, and each beats those below it::

    hostname    path                  method
    shop.test   PathPrefix /                    an exact hostname beats any path
    *.test      Exact /cart/items               an exact path beats other paths
    *.test      RegularExpression /c.*          an expression beats a prefix
    *.test      PathPrefix /cart/items          a longer prefix beats a shorter one
    *.test      PathPrefix /cart      GET       then come the method, headers and parameters
    *.test      PathPrefix /cart

The cost of a request does not grow with the number of routes.  ``Matcher`` looks up the few
hostnames that can cover the host.  The matches of each hostname are indexed by the exact values
that they require, so only those are tried whose values the request has.  A regular expression
requires its literal start; only those that share one, or have none, are tried one by one.
"""

from __future__ import annotations

import heapq
import re
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import parse_qsl, quote, unquote_to_bytes

from podwire.emulator.base.go.regexp import Budget
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.base.http_urls import without_dot_segments
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.gateway.attachment import ANY_HOST, covers
from podwire.emulator.kube.gateway.expressions import literal_start, matches_whole
from podwire.emulator.kube.gateway.index import Fact, FactIndex
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Parent, Table
    from podwire.emulator.kube.gateway.mirrors import Mirror
    from podwire.emulator.kube.gateway.references import Backend

_SLASHES: Final = re.compile("//+")
_ESCAPE: Final = re.compile("%[0-9A-Fa-f]{2}")
# Upstream leaves the rank of regular expressions to each implementation.  A prefix has rank 0.
_PATH_RANKS: Final = {"Exact": 2, "RegularExpression": 1}
# The part of a request that a condition compares: a kind and a name, such as ("header", "accept").
_Subject = tuple[str, str]
_PATH: Final = ("path", "")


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
    mirrors: tuple[Mirror, ...] = ()


class Unmatched(NamedTuple):
    """Why no rule serves a request, and how far the request got."""

    problem: GatewayProblem
    # The listener for the request's port and host, if there is one.
    listener: Listener | None = None


class _Precedence(NamedTuple):
    """The rank of a match within its hostname; higher wins, and each field outweighs later ones."""

    path_type: int
    path_length: int
    has_method: bool
    header_count: int
    parameter_count: int


class _RequestValues(NamedTuple):
    """A request in the form that matches compare."""

    path: str
    method: str
    # By lowercase name.
    headers: dict[str, str]
    parameters: dict[str, str]
    # The work that all regular expressions together may spend on this request.
    budget: Budget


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


class Matcher:
    """Matches any number of requests against one table."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._ports = {listener.port for listener in table.listeners}
        # By port and hostname.
        self._listeners: dict[tuple[int, str], list[Listener]] = {}
        for listener in table.listeners:
            self._listeners.setdefault((listener.port, listener.hostname), []).append(listener)
        # By the name of a listener and a hostname, in the order of the table.
        self._parents: dict[tuple[str, str], list[Parent]] = {}
        for parent in table.parents:
            for listener_name, hostnames in (parent.closed or parent.hostnames).items():
                for hostname in hostnames:
                    self._parents.setdefault((listener_name, hostname), []).append(parent)
        # With the same keys; the first request for a hostname creates its entry.
        self._matches: dict[tuple[str, str], _HostnameMatches] = {}
        keys = [*self._listeners, *self._parents]
        self._longest_hostname = max((len(hostname) for _, hostname in keys), default=0)

    def listener_for(self, port: int, host: str) -> Listener | None:
        """Return the listener of a port whose hostname covers a host most specifically, or None.

        A listener with a problem is returned only if no working listener covers the host.
        """
        candidates: list[Listener] = []
        for hostname in self._hostnames_covering(_normalized_host(host)):
            candidates += self._listeners.get((port, hostname), ())
        return max(candidates, key=lambda listener: listener.problem is None, default=None)

    def accepts_handshake(self, port: int, server_name: str) -> bool:
        """Return whether a working listener matches a client's SNI; clients may also send none."""
        if not server_name:
            return True
        listener = self.listener_for(port, server_name)
        return listener is not None and not listener.problem

    def is_misdirected(self, request: Request, server_name: str) -> bool:
        """Return whether a request's host belongs to another listener than its connection's SNI."""
        if not server_name:
            return False
        listener = self.listener_for(request.port, request.host)
        if listener is None or listener.problem:
            return False
        return listener is not self.listener_for(request.port, server_name)

    def match(self, request: Request) -> Match | Unmatched:
        """Return the rule that serves a request, or the reason why there is none.

        Raises TooCostlyError if the request is too large for the routes' regular expressions.
        """
        host, port = _normalized_host(request.host), request.port
        if port not in self._ports:
            return Unmatched(GatewayProblem("NoListener", f"no listener has port {port}"))
        listener = self.listener_for(port, host)
        if listener is None:
            message = f"no listener on port {port} serves {host}"
            return Unmatched(GatewayProblem("NoListenerHostname", message))
        if problem := self._table.problem or listener.problem:
            return Unmatched(problem, listener)
        return self._match_on_listener(listener, request, host)

    def _match_on_listener(
        self, listener: Listener, request: Request, host: str
    ) -> Match | Unmatched:
        """Return the rule with the highest precedence among the routes of one listener."""
        keys = [(listener.name, hostname) for hostname in self._hostnames_covering(host)]
        served_keys = [key for key in keys if key in self._parents]
        if not served_keys:
            message = f"no route of the listener {listener.name} serves {host}"
            return Unmatched(GatewayProblem("NoRouteHostname", message), listener)
        values = _values_of(request)
        for key in served_keys:
            if key not in self._matches:
                self._matches[key] = _HostnameMatches(self._parents[key])
            if best := self._matches[key].best(values):
                parent, number = best.parent, best.number
                if parent.closed:
                    break
                resolved = parent.backends[number], parent.mirrors[number]
                return Match(listener, parent.route, number, best.rule, best.match, *resolved)
        message = f"no rule for {host} matches {request.method} {request.target}"
        return Unmatched(GatewayProblem("NoRule", message), listener)

    def _hostnames_covering(self, host: str) -> Iterator[str]:
        """Yield the hostnames that the table may have for a host, the most specific first."""
        yield host
        # A wildcard stands for at least one character.
        dot = host.find(".", max(1, len(host) - self._longest_hostname))
        while dot >= 0:
            yield f"*{host[dot:]}"
            dot = host.find(".", dot + 1)
        yield ANY_HOST


class _Candidate(NamedTuple):
    """One match of a rule; ``number`` is the index of the rule in its route."""

    parent: Parent
    number: int
    rule: Object
    match: Object


class _HostnameMatches:
    """The matches of the routes that serve one hostname on one listener."""

    def __init__(self, parents: Iterable[Parent]) -> None:
        candidates = []
        for parent in parents:
            for number, rule in enumerate(items(parent.route, "spec", "rules")):
                candidates += [_Candidate(parent, number, rule, each) for each in matches_of(rule)]
        # The sort is stable, so the first rule of the oldest route wins a tie.
        self._ranked = sorted(candidates, key=lambda each: _precedence(each.match), reverse=True)
        # The positions in ``_ranked``.
        self._index: FactIndex[int] = FactIndex()
        self._longest_prefix = 0
        # For each subject, the lengths of the literal starts that expressions require of it.
        self._start_lengths: dict[_Subject, set[int]] = {}
        for position, candidate in enumerate(self._ranked):
            requirements = [*_requirements(candidate.match)]
            for subject, expression in _expressions(candidate.match):
                start = literal_start(expression)
                self._start_lengths.setdefault(subject, set()).add(len(start))
                requirements.append(("start", *subject, start))
            self._index.add(requirements, position)
            self._longest_prefix = max(self._longest_prefix, len(prefix_of(candidate.match)))

    def best(self, request: _RequestValues) -> _Candidate | None:
        """Return the match with the highest precedence that a request meets, or None."""
        facts = _facts(request, self._longest_prefix)
        if self._start_lengths:
            facts.update(self._starts_of(request))
        # Each group is in the order of precedence, so merging them keeps that order.
        for position in heapq.merge(*self._index.groups(facts)):
            if _meets(self._ranked[position].match, request):
                return self._ranked[position]
        return None

    def _starts_of(self, request: _RequestValues) -> Iterator[Fact]:
        """Yield the starts of a request's values, in each length that an expression requires."""
        values = {_PATH: request.path}
        values.update((("header", name), value) for name, value in request.headers.items())
        values.update((("parameter", name), value) for name, value in request.parameters.items())
        for subject, value in values.items():
            for length in self._start_lengths.get(subject, ()):
                yield "start", *subject, value[:length]


def routes_for_host(table: Table, listener: Listener, host: str) -> list[Object]:
    """Return the routes of a listener that serve a host."""
    host = _normalized_host(host)
    routes = []
    for parent in table.parents:
        hostnames = (parent.closed or parent.hostnames).get(listener.name, ())
        if any(covers(name, host) for name in hostnames):
            routes.append(parent.route)
    return routes


def _normalized_host(host: str) -> str:
    return host.lower().removesuffix(".")


def _values_of(request: Request) -> _RequestValues:
    repeated: dict[str, list[str]] = {}
    for name, value in request.headers:
        repeated.setdefault(name.lower(), []).append(value)
    # A repeated header is the same as one with a list of values (RFC 9110 section 5.3).
    headers = {name: ",".join(values) for name, values in repeated.items()}

    _, _, query = request.target.partition("?")
    first_values: dict[str, str] = {}
    for name, value in parse_qsl(query, keep_blank_values=True, errors="surrogateescape"):
        first_values.setdefault(name, value)
    return _RequestValues(request.path, request.method, headers, first_values, Budget())


def _requirements(match: Object) -> Iterator[Fact]:
    """Yield the exact values without which no request meets a match.

    They only narrow the search, and ``_meets`` decides.  So other types of conditions yield
    nothing.
    """
    path_type = dig(match, "path", "type")
    if path_type == "Exact":
        yield "path", _with_canonical_escapes(match["path"].get("value", "/"))
    elif path_type in (None, "PathPrefix"):
        yield "prefix", prefix_of(match)
    if isinstance(match.get("method"), str):
        yield "method", match["method"]
    named = {"header": _header_conditions(match), "parameter": _parameter_conditions(match)}
    for kind, conditions in named.items():
        for name, condition in conditions.items():
            if condition.get("type") in (None, "Exact"):
                yield kind, name, str(condition.get("value"))


def _expressions(match: Object) -> Iterator[tuple[_Subject, str]]:
    """Yield the regular expressions of a match, each with what it is compared with."""
    if dig(match, "path", "type") == "RegularExpression":
        yield _PATH, match["path"].get("value", "/")
    named = {"header": _header_conditions(match), "parameter": _parameter_conditions(match)}
    for kind, conditions in named.items():
        for name, condition in conditions.items():
            if condition.get("type") == "RegularExpression":
                yield (kind, name), str(condition.get("value"))


def _facts(request: _RequestValues, longest_prefix: int) -> set[Fact]:
    """Return the facts of a request; the limit keeps a huge path from having huge prefixes."""
    facts: set[Fact] = {("path", request.path), ("method", request.method)}
    directory = f"{request.path}/"[: longest_prefix + 1]
    while "/" in directory:
        directory, _, _ = directory.rpartition("/")
        facts.add(("prefix", directory))
    facts.update(("header", name, value) for name, value in request.headers.items())
    facts.update(("parameter", name, value) for name, value in request.parameters.items())
    return facts


def _precedence(match: Object) -> _Precedence:
    path_type = dig(match, "path", "type")
    is_expression = path_type == "RegularExpression"
    return _Precedence(
        path_type=_PATH_RANKS.get(path_type, 0),
        path_length=len(match["path"].get("value", "/") if is_expression else prefix_of(match)),
        has_method="method" in match,
        header_count=len(_header_conditions(match)),
        parameter_count=len(_parameter_conditions(match)),
    )


def _header_conditions(match: Object) -> dict[str, Object]:
    """Return the conditions on headers by lowercase name; only the first for a name counts."""
    conditions: dict[str, Object] = {}
    for condition in items(match, "headers"):
        conditions.setdefault(str(condition.get("name")).lower(), condition)
    return conditions


def _parameter_conditions(match: Object) -> dict[str, Object]:
    """Return the conditions on query parameters by name; only the first for a name counts."""
    conditions: dict[str, Object] = {}
    for condition in items(match, "queryParams"):
        conditions.setdefault(str(condition.get("name")), condition)
    return conditions


def _meets(match: Object, request: _RequestValues) -> bool:
    """Return whether a request meets all of a match."""
    return (
        match.get("method", request.method) == request.method
        and _meets_path(match, request.path, request.budget)
        and _meets_all(_header_conditions(match), request.headers, request.budget)
        and _meets_all(_parameter_conditions(match), request.parameters, request.budget)
    )


def _meets_path(match: Object, path: str, budget: Budget) -> bool:
    condition = match.get("path") or {}
    if condition.get("type") == "Exact":
        return _with_canonical_escapes(condition.get("value", "/")) == path
    if condition.get("type") == "RegularExpression":
        return matches_whole(condition.get("value", "/"), path, budget)
    return has_prefix(match, path)


def _meets_all(conditions: dict[str, Object], values: dict[str, str], budget: Budget) -> bool:
    """Return whether each condition has a value of its name, and that value meets it."""
    for name, condition in conditions.items():
        if name not in values or not _meets_value(condition, values[name], budget):
            return False
    return True


def _meets_value(condition: Object, value: str, budget: Budget) -> bool:
    if condition.get("type") == "RegularExpression":
        return matches_whole(condition["value"], value, budget)
    return bool(condition["value"] == value)
