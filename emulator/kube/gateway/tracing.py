"""Predicts what a Gateway does with a request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.counterfactuals import kubectl, named
from podwire.emulator.kube.gateway.attachment import ANY_HOST, covers
from podwire.emulator.kube.gateway.entrances import proxies_of
from podwire.emulator.kube.gateway.filters import Redirect, apply_filters
from podwire.emulator.kube.gateway.kinds import ROUTES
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
    about,
    parents_of,
    why_closed,
    why_invalid,
)
from podwire.emulator.kube.gateway.tables import tables_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.references import Backend, GatewaySnapshot

CONNECT_TIMEOUT_S: Final = 5.0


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


def names_host(route: Object, host: str) -> bool:
    return any(covers(each, host) for each in items(route, "spec", "hostnames"))


def why_unserved(
    snapshot: GatewaySnapshot, request: Request, table: Table | None = None
) -> Reason | None:
    """Explain why no Gateway serves a route for a request; with a ``table``, also for its path."""
    for route in snapshot.all(ROUTES):
        is_own = table is not None and any(each.route is route for each in table.parents)
        if not (
            names_host(route, request.host) or (is_own and not items(route, "spec", "hostnames"))
        ):
            continue
        rules = items(route, "spec", "rules")
        prefixes = (prefix_of(each) for rule in rules for each in items(rule, "matches") or [{}])
        if table is None or any(f"{request.path}/".startswith(f"{e}/") for e in prefixes):
            reasons = [reason for _, reason in parents_of(snapshot, route)]
            if reasons and all(reasons):
                return reasons[0]
    return None


def closest_gateway(tables: Sequence[Table], request: Request) -> tuple[Table, Match | Unmatched]:
    """Return the Gateway that comes closest to serving a request."""

    def progress(found: Match | Unmatched) -> int:
        return 3 if isinstance(found, Match) else bool(found.listener) + bool(found.routes)

    return max(((e, match_request(e, request)) for e in tables), key=lambda e: progress(e[1]))


def follow(
    snapshot: GatewaySnapshot, request: Request, receiver: tuple[str, int]
) -> Decision | None:
    """Return what becomes of a request that ``receiver`` gets; None if that is no Gateway."""
    tables = [e for e in tables_of(snapshot) if receiver[0] in proxies_of(snapshot, e.gateway)]
    for port in (request.port, receiver[1]):
        if own := [each for each in tables if any(e.port == port for e in each.listeners)]:
            request = request._replace(port=port)
            table, found = closest_gateway(own, request)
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
    reason = closed or why_unserved(snapshot, request, table) or reason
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
