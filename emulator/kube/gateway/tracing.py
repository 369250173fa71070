"""Chooses the requests that test a Gateway or a route, and predicts what the Gateway does."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote, urlencode

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.counterfactuals import kubectl, named
from podwire.emulator.kube.gateway.attachment import ANY_HOST, covers
from podwire.emulator.kube.gateway.filters import Redirect, apply_filters
from podwire.emulator.kube.gateway.kinds import GATEWAY_ANNOTATION, GATEWAYS, ROUTES
from podwire.emulator.kube.gateway.matching import (
    Match,
    Request,
    Unmatched,
    match_request,
    prefix_of,
)
from podwire.emulator.kube.gateway.reasons import (
    MAX_LISTED,
    NO_RULE,
    UNCLAIMED,
    about,
    parents_of,
    table_of,
    why_closed,
    why_invalid,
    why_rejected,
)
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.references import Backend, GatewaySnapshot

CONNECT_TIMEOUT_S: Final = 5.0
_NAME_LABEL: Final = "gateway.networking.k8s.io/gateway-name"


class Plan(NamedTuple):
    """The requests, by scheme, to send to the addresses; none if the reason is known already.

    A request's ``host`` is "" if any will do.
    """

    addresses: tuple[str, ...] = ()
    requests: tuple[tuple[str, Request], ...] = ()
    reason: Reason | None = None
    note: str = ""


class Decision(NamedTuple):
    """What a Gateway does with a request.

    ``stages`` are kinds and summaries.  It responds itself with the error ``status`` to a ``share``
    of the requests, and passes ``request`` to the ``backends``, each with its share.
    """

    stages: tuple[tuple[str, str], ...] = ()
    reason: Reason | None = None
    status: int = 0
    share: float = 1.0
    backends: tuple[tuple[Backend, float], ...] = ()
    # None if a controller other than the built-in one decides what it sends.
    request: Request | None = None

    @property
    def connect_s(self) -> float:
        """How long the proxy waits before it tries another endpoint; 0 if that is unknown."""
        return CONNECT_TIMEOUT_S if self.request else 0.0

    def applies(self, status: int, *, is_tls_error: bool) -> bool:
        """Return whether the Gateway fails requests, given the response to one of them."""
        if self.reason is None or is_tls_error:
            # Without a listener for the host, there is no certificate.
            return self.reason is not None and len(self.stages) == 1
        return self.share < 1 or status == self.status or min(status, self.status) >= 500


def tables_of(snapshot: GatewaySnapshot) -> list[Table]:
    """Return all Gateways with their routes."""
    return [table_of(snapshot, each) for each in snapshot.all(GATEWAYS)]


def published(gateway: Object) -> list[str]:
    """Return the IP addresses in a Gateway's status."""
    values = (str(dig(each, "value")) for each in items(gateway, "status", "addresses"))
    return [each for each in values if address_or_none(each) is not None]


def _entrances(snapshot: GatewaySnapshot, gateway: Object) -> Iterator[Object]:
    """Yield the Services in front of a Gateway's proxies."""
    namespace, name, own = namespace_of(gateway), name_of(gateway), {*published(gateway)}
    for each in snapshot.all(SERVICES):
        key = dig(each, "metadata", "annotations", GATEWAY_ANNOTATION)
        key = key or f"{namespace_of(each)}/{dig(each, 'metadata', 'labels', _NAME_LABEL) or ''}"
        addresses = *addresses_of(each), *items(each, "spec", "clusterIPs")
        if key == f"{namespace}/{name}" or not own.isdisjoint(addresses):
            yield each


def proxies_of(snapshot: GatewaySnapshot, gateway: Object) -> set[str]:
    """Return the addresses at which a Gateway's proxies receive requests."""
    services = _entrances(snapshot, gateway)
    behind = (snapshot.endpoints(e, port) for e in services for port in items(e, "spec", "ports"))
    return {*published(gateway), *(address for each in behind for address, _ in each)}


def _outer_port(snapshot: GatewaySnapshot, table: Table, listener: Listener) -> int:
    """Return the port for clients; some controllers' listeners have their pods' ports."""
    ports = [(e, p) for e in _entrances(snapshot, table.gateway) for p in items(e, "spec", "ports")]
    if all(port["port"] != listener.port for _, port in ports):
        for service, port in ports:
            if any(number == listener.port for _, number in snapshot.endpoints(service, port)):
                return int(port["port"])
    return listener.port


def _plan(snapshot: GatewaySnapshot, table: Table, port: int) -> tuple[Plan, dict[int, Listener]]:
    """Return a Gateway's addresses, and its listeners at a port, or all, by their indexes."""
    gateway = table.gateway
    outer = [_outer_port(snapshot, table, each) for each in table.listeners]
    own = {at: each for at, each in enumerate(table.listeners) if port in (0, outer[at])}
    reason = why_closed(snapshot, table, own.values())
    if reason is None and not own:
        text = f"has no listener on port {port}, only on {listed(outer, MAX_LISTED)}"
        reason = about(NO_RULE, "Gateway", gateway, text, "Use such a port, or add a listener")
    inner = (
        ip for each in _entrances(snapshot, gateway) for ip in items(each, "spec", "clusterIPs")
    )
    addresses = published(gateway) or [each for each in inner if each != "None"]
    if reason is None and not addresses:
        controller = dig(snapshot.class_of(gateway), "spec", "controllerName")
        text = f"has no address: its controller {controller} has published none"
        reason = about(UNCLAIMED, "Gateway", gateway, text, "Check that the controller runs")
    return (Plan(reason=reason), {}) if reason else (Plan((*addresses,)), own)


def _example(match: Object, port: int, hostname: str) -> Request | None:
    """Return a GET request that meets a match, or None."""
    headers, query = items(match, "headers"), items(match, "queryParams")
    is_literal = all(e.get("type") != "RegularExpression" for e in (*headers, *query))
    is_safe = all((each["name"] + each["value"]).isprintable() for each in headers)
    path = dig(match, "path", "value") or "/"
    if dig(match, "path", "type") == "RegularExpression":
        path = re.split(r"[(\[.*?$\\]", path.removeprefix("^"))[0] or "/"
    target = quote(path, "/%!$&'()*+,;=:@")
    target += f"?{urlencode([(each['name'], each['value']) for each in query])}" if query else ""
    host = "" if hostname == ANY_HOST else hostname.replace("*", "any")
    request = Request(port, host, target, headers=(*((e["name"], e["value"]) for e in headers),))
    return request if is_literal and is_safe and match.get("method", "GET") == "GET" else None


def _with_requests(
    snapshot: GatewaySnapshot, table: Table, port: int, route: Object | None = None
) -> Plan:
    """Return a request for each listener, host name and match of a route, or of all routes."""
    plan, listeners = _plan(snapshot, table, port)
    requests, notes, is_attached = [], [], False
    parents = [each for each in table.parents if route is None or each.route is route]
    for listener, parent in ((e, p) for e in listeners.values() if not e.problem for p in parents):
        outer, name = _outer_port(snapshot, table, listener), named("HTTPRoute", parent.route)
        rules = enumerate(items(parent.route, "spec", "rules"))
        matches = [(at, each) for at, rule in rules for each in items(rule, "matches") or [{}]]
        for host in parent.hostnames.get(listener.name, ()):
            is_attached = True
            for number, match in matches:
                request = _example(match, listener.port, host)
                found = request and match_request(table, request)
                if request is None or not isinstance(found, Match):
                    notes.append(f"trace has no GET request for rules[{number}] of {name}")
                    continue
                requests.append((listener.protocol.lower(), request._replace(port=outer)))
                if found.route is not parent.route:
                    other = named("HTTPRoute", found.route)
                    notes.append(f"{other} takes precedence over rules[{number}] of {name}")
    rejections = [*filter(None, (why_rejected(table, each) for each in parents))]
    if requests or plan.reason:
        notes += (each.cause for each in rejections if requests and route is None)
        note = "; ".join([*dict.fromkeys(notes)][:MAX_LISTED])
        return plan._replace(requests=(*dict.fromkeys(requests),), note=note)
    if is_attached and notes:
        raise UsageError(f"TO: {notes[0]}; trace a URL, or a backend's Service")
    text = f"has no {named('HTTPRoute', route) if route else 'HTTPRoute'}"
    text += f" on port {port}" if port else ""
    empty = about(NO_RULE, "Gateway", table.gateway, text, "Name it in the parentRefs of a route")
    return Plan(reason=next(iter(rejections), empty))


def plan_object(snapshot: GatewaySnapshot, kind: str, obj: Object, port: int) -> Plan:
    """Plan the trace of a Gateway or an HTTPRoute; ``port`` is 0 for all listeners."""
    if kind == GATEWAYS.kind:
        return _with_requests(snapshot, table_of(snapshot, obj), port)
    plans = [
        _with_requests(snapshot, table, port, obj) if table and not reason else Plan(reason=reason)
        for table, reason in parents_of(snapshot, obj)
    ]
    if not plans and items(obj, "spec", "parentRefs"):
        raise UsageError(f"TO: trace follows only Gateways, and {named(kind, obj)} names none")
    if not plans:
        return Plan(reason=about(UNCLAIMED, kind, obj, "has no parentRefs", "Name a Gateway"))
    # The listeners of one Gateway have one plan.
    first, *others = sorted(plans, key=lambda each: each.reason is not None)
    notes = (
        each.reason.cause if each.reason else f"the parent at {each.addresses[0]} was not tried"
        for each in others
        if each != first
    )
    return first._replace(note="; ".join(filter(None, dict.fromkeys((first.note, *notes)))))


def _names(route: Object, host: str) -> bool:
    return any(covers(each, host) for each in items(route, "spec", "hostnames"))


def _unserved(
    snapshot: GatewaySnapshot, request: Request, table: Table | None = None
) -> Reason | None:
    """Explain why no Gateway serves a route for a request; with a ``table``, also for its path."""
    for route in snapshot.all(ROUTES):
        is_own = table is not None and any(each.route is route for each in table.parents)
        if not (_names(route, request.host) or (is_own and not items(route, "spec", "hostnames"))):
            continue
        rules = items(route, "spec", "rules")
        prefixes = (prefix_of(each) for rule in rules for each in items(rule, "matches") or [{}])
        if table is None or any(f"{request.path}/".startswith(f"{e}/") for e in prefixes):
            reasons = [reason for _, reason in parents_of(snapshot, route)]
            if reasons and all(reasons):
                return reasons[0]
    return None


def _best(tables: Sequence[Table], request: Request) -> tuple[Table, Match | Unmatched]:
    """Return the Gateway that comes closest to serving a request."""

    def progress(found: Match | Unmatched) -> int:
        return 3 if isinstance(found, Match) else bool(found.listener) + bool(found.routes)

    return max(((e, match_request(e, request)) for e in tables), key=lambda e: progress(e[1]))


def plan_url(snapshot: GatewaySnapshot, request: Request) -> Plan | None:
    """Plan the trace of a URL; None if no listener or route names its host."""
    request = request._replace(host=(host := request.host.removesuffix(".")))
    tables = [
        table
        for table in tables_of(snapshot)
        if any(e.hostname != ANY_HOST and covers(e.hostname, host) for e in table.listeners)
        or any(each.hostnames and _names(each.route, host) for each in table.parents)
    ]
    if not tables:
        reason = _unserved(snapshot, request)
        return reason and Plan(reason=reason)
    table, found = _best(tables, request)
    reason = why_closed(snapshot, table, filter(None, [found.listener]))
    return Plan(reason=reason) if reason else _plan(snapshot, table, request.port)[0]


def follow(
    snapshot: GatewaySnapshot, request: Request, receiver: tuple[str, int]
) -> Decision | None:
    """Return what becomes of a request that ``receiver`` gets; None if that is no Gateway."""
    tables = [e for e in tables_of(snapshot) if receiver[0] in proxies_of(snapshot, e.gateway)]
    for port in (request.port, receiver[1]):
        if own := [each for each in tables if any(e.port == port for e in each.listeners)]:
            request = request._replace(port=port)
            table, found = _best(own, request)
            if isinstance(found, Match):
                return _matched(snapshot, table, found, request)
            return _missed(snapshot, table, found, request)
    return None


def _listening(table: Table, listener: Listener) -> tuple[str, str]:
    host = "any host" if listener.hostname == ANY_HOST else listener.hostname
    details = f"{listener.protocol}, port {listener.port}, {host}"
    return "listener", f"{named('Gateway', table.gateway)}, listener {listener.name} ({details})"


def describe_match(match: Object) -> str:
    """Return the conditions of a match, such as ``PathPrefix /cart, header env=canary``."""
    path = f"{dig(match, 'path', 'type') or 'PathPrefix'} {dig(match, 'path', 'value') or '/'}"
    headers = (f"header {each['name']}={each['value']}" for each in items(match, "headers"))
    query = (f"query {each['name']}={each['value']}" for each in items(match, "queryParams"))
    return ", ".join(filter(None, (match.get("method"), path, *headers, *query)))


def _missed(snapshot: GatewaySnapshot, table: Table, miss: Unmatched, request: Request) -> Decision:
    gateway, listener, message = table.gateway, miss.listener, miss.problem.message
    stages = (_listening(table, listener), ("rule", message)) if listener else ()
    if miss.routes:
        rules = (each for route in miss.routes for each in items(route, "spec", "rules"))
        matches = (f"[{describe_match(e)}]" for r in rules for e in items(r, "matches") or [{}])
        text = f"has no rule for GET {request.target} at {request.host}; "
        text += f"the rules for that host match only {listed(matches, MAX_LISTED)}"
        remedy = "Send a request that one of them matches, or add a rule"
        reason = about(NO_RULE, "HTTPRoute", miss.routes[0], text, remedy)
    else:
        hosts = [name for e in table.parents for names in e.hostnames.values() for name in names]
        text = f"does not serve the host {request.host}: {message}"
        text += f"; its routes serve {listed(hosts, MAX_LISTED)}" if hosts else ""
        remedy = "Request a host that has a route, or add a route for this one"
        reason = about(NO_RULE, "Gateway", gateway, text, remedy)
    closed = why_closed(snapshot, table, filter(None, [listener]))
    reason = closed or _unserved(snapshot, request, table) or reason
    return Decision(stages or (("listener", message),), reason, 404)


def _matched(snapshot: GatewaySnapshot, table: Table, match: Match, request: Request) -> Decision:
    rule = f"{named('HTTPRoute', match.route)}, rules[{match.number}]"
    stages = _listening(table, match.listener), ("rule", f"{rule}: {describe_match(match.match)}")
    sent = apply_filters(match, request)
    if isinstance(sent, Redirect):
        return Decision((*stages, ("backend", f"none: redirects to {sent.location}")))
    total = sum(each.weight for each in match.backends)
    if not total:
        text = f"has no backend with a weight above 0 in rules[{match.number}]"
        reason = about(NO_RULE, "HTTPRoute", match.route, text, "Add a backend, or a weight")
        return Decision((*stages, ("backend", "none")), reason, 500)
    parts, faults, backends = [], [], []
    for at, each in ((at, each) for at, each in enumerate(match.backends) if each.weight):
        share, service = each.weight / total, {"metadata": each._asdict()}
        notes = [f"{share * 100:.3g} %"] if share < 1 else []
        if invalid := why_invalid(snapshot, table, match.route, (match.number, at)):
            faults.append((500, share, invalid))
            notes.append("invalid")
        elif each.endpoints:
            backends.append((each, share))
        elif not each.problem:
            cause = f"{named('Service', service)} has no ready endpoints"
            commands = [kubectl("describe", "service", service)]
            subject = "Service", each.name, each.namespace
            empty = Reason("endpoints-not-ready", cause, "See", commands, subject=subject)
            faults.append((503, share, empty))
            notes.append("no ready endpoints")
        details = f" ({', '.join(notes)})" if notes else ""
        parts.append(f"{named('Service', service)}:{each.port}{details}")
    is_rewritten = (sent.host, sent.path) != (request.host, request.path)
    summary = ", ".join(parts) + (f", as {sent.host}{sent.target}" if is_rewritten else "")
    known = sent if snapshot.is_built_in(table.gateway) else None
    found = Decision((*stages, ("backend", summary)), backends=(*backends,), request=known)
    if not faults:
        return found
    share = sum(share for _, share, _ in faults) if len(faults) < len(parts) else 1.0
    return found._replace(reason=faults[0][2], status=faults[0][0], share=share)


def backends_of(table: Table) -> list[tuple[Object, Backend]]:
    """Return the backends to which a Gateway's accepted routes send requests, with each route."""
    rules = ((e.route, rule) for e in table.parents if e.hostnames for rule in e.backends)
    return [(route, each) for route, rule in rules for each in rule if each.weight]
