"""Finds routing rules that never apply or that redirect in a loop, for ``podwire diagnose``.

Each rule of an Ingress or a route gets an example request.  If an equal rule of another object, or
another listener, takes that request, then the rule can never apply.  If the request is redirected,
it is followed as far as the objects decide.
"""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.attempt import Destination
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.servers import handling
from podwire.diagnosis.core.servers.alternatives import (
    Alternative,
    Stage,
    by_hidden_rule,
    by_undo,
)
from podwire.diagnosis.core.servers.certificates import check_certificates
from podwire.diagnosis.core.servers.claims import check_claims
from podwire.diagnosis.core.servers.redirects import is_loop, loop_finding, redirected
from podwire.diagnosis.core.servers.responses import check_members
from podwire.diagnosis.core.servers.verdicts import conflict, following
from podwire.diagnosis.core.services.gateways import gateway_finding, gateway_snapshot
from podwire.diagnosis.core.services.ingresses import served_routes
from podwire.diagnosis.core.views.objects import punctuated
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.gateway.entrances import proxies_of
from podwire.emulator.kube.gateway.matching import Match, Matcher, matches_of
from podwire.emulator.kube.gateway.tables import tables_of
from podwire.emulator.kube.gateway.trace_plans import example_request
from podwire.emulator.kube.gateway.tracing import why_other_listener
from podwire.emulator.userland.ingress.core.routes import example_target

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.servers.handling import Handling
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.matching import Request

# The requests that are examined for Ingresses, and as many for routes.  For each, all objects are
# indexed and evaluated several times.
MAX_SUSPECTS: Final = 16


class _Suspect(NamedTuple):
    """A request for a rule that redirects, or that may be hidden."""

    decide: Callable[[Destination, Evidence], Handling]
    url: Destination
    # The Gateway's listener that takes the request from the rule's own.
    of_listener: Finding | None = None


def check_servers(evidence: Evidence) -> list[Finding]:
    """Return the problems of claims, endpoints, certificates and routing rules, each once."""
    findings = [*check_claims(evidence), *check_members(evidence), *check_certificates(evidence)]
    by_owner = {"Ingress": _ingress_suspects(evidence), "HTTPRoute": _gateway_suspects(evidence)}
    for kind, suspects in by_owner.items():
        for suspect in islice(suspects, MAX_SUSPECTS):
            if finding := _hidden_rule(suspect, evidence) or _loop(suspect, evidence):
                findings.append(finding)
        if next(suspects, None) is not None:
            findings.append(_unchecked(kind))
    distinct = {(finding.kind, finding.subject): finding for finding in reversed(findings)}
    return list(map(punctuated, reversed(distinct.values())))


def _unchecked(kind: str) -> Finding:
    """Return the note that the rules of a kind have more suspects than are examined."""
    cause = (
        f"Only the first {MAX_SUSPECTS} requests for {kind} rules that redirect or overlap were "
        "checked for hidden rules and redirect loops"
    )
    remedy = f"To check the others, trace them as {kind.lower()}/NAME"
    about = Subject(kind, "*")
    return Finding(FindingKind.NOT_CHECKED, Depth.UNKNOWN, cause, remedy, about, is_note=True)


def _url(scheme: str, host: str, port: int, target: str) -> Destination:
    host = host.replace("*", "any") or "any.invalid"
    return Destination(host, host, port, "tcp", scheme, target)


def _ingress_suspects(evidence: Evidence) -> Iterator[_Suspect]:
    owners: dict[tuple[str, str], Object] = {}
    for route in evidence.derived(served_routes):
        owner = owners.setdefault((route.host, route.match), route.ingress)
        if route.redirects or owner is not route.ingress:
            url = _url("http", route.host, 80, example_target(route.path))
            yield _Suspect(handling.at_ingress, url)
            yield _Suspect(handling.at_ingress, url._replace(scheme="https", port=443))


def _gateway_suspects(evidence: Evidence) -> Iterator[_Suspect]:
    snapshot = evidence.derived(gateway_snapshot)
    for table in tables_of(snapshot):
        proxy = min(proxies_of(snapshot, table.gateway), default="")
        matcher = Matcher(table)
        for listener, route, rule, request in _examples(table):
            result = matcher.match(request)
            redirects = any("requestRedirect" in each for each in items(rule, "filters"))
            if isinstance(result, Match) and result.route is route and not redirects:
                continue
            url = _url(listener.protocol.lower(), request.host, request.port, request.target)
            suspect = _Suspect(partial(_at_gateway, proxy), url._replace(headers=request.headers))
            winner = result.listener
            # A listener may take one host from a route for many, but not the route's own.
            is_named = request.host in items(route, "spec", "hostnames")
            is_hidden = not isinstance(result, Match) or result.route is not route
            if is_named and is_hidden and winner is not None and winner is not listener:
                reason = why_other_listener(table, winner, request)
                suspect = suspect._replace(of_listener=reason and gateway_finding(reason, evidence))
            yield suspect


def _at_gateway(proxy: str, url: Destination, evidence: Evidence) -> Handling:
    return handling.at_gateway((proxy, url.port), url, evidence)


def _examples(table: Table) -> Iterator[tuple[Listener, Object, Object, Request]]:
    """Yield a request for each match of a Gateway, with its listener, route and rule."""
    working = {listener.name: listener for listener in table.listeners if not listener.problem}
    for parent in table.parents:
        for name in sorted(parent.hostnames.keys() & working.keys()):
            for rule in items(parent.route, "spec", "rules"):
                for request in _requests(rule, working[name].port, parent.hostnames[name]):
                    yield working[name], parent.route, rule, request


def _requests(rule: Object, port: int, hostnames: tuple[str, ...]) -> Iterator[Request]:
    for hostname in hostnames:
        for match in matches_of(rule):
            if request := example_request(match, port, hostname):
                yield request


def _unchanged(suspect: _Suspect, evidence: Evidence) -> Alternative:
    stage = Stage(partial(suspect.decide, suspect.url), sender="")
    today = stage.decide(evidence)
    return Alternative(stage, today, today)


def _hidden_rule(suspect: _Suspect, evidence: Evidence) -> Finding | None:
    """Explain a rule whose requests go elsewhere, with the change that has hidden it."""
    same = _unchanged(suspect, evidence)
    if suspect.of_listener:
        for other in by_undo(same, suspect.url.host, evidence):
            if other.undo and other.otherwise.rule and other.otherwise.rule != same.today.rule:
                return following(suspect.of_listener, other.undo)
        return suspect.of_listener
    for hidden in by_hidden_rule(same, evidence):
        if hidden.otherwise.effect == same.today.effect:
            return None
        is_unserved = not same.today.addresses and not same.today.location
        is_winner_wrong = is_unserved and bool(hidden.otherwise.addresses)
        undone = by_undo(same, suspect.url.host, evidence)
        cause = next(
            (each for each in undone if each.otherwise.rule == hidden.otherwise.rule), hidden
        )
        return conflict(cause, is_winner_wrong=is_winner_wrong)
    return None


def _redirects(suspect: _Suspect, evidence: Evidence) -> list[Destination]:
    """Return a request's URL, and those to which the rules redirect it."""
    urls = [suspect.url]
    while not is_loop(urls):
        location = suspect.decide(urls[-1], evidence).location
        next_url = redirected(urls[-1], location) if location else None
        if next_url is None:
            break
        urls.append(next_url)
        # A rule for any host does not show that another host's address is the proxy's.
        rule = suspect.decide(next_url, evidence).rule
        if next_url.host != suspect.url.host and (rule is None or not rule.host):
            break
    return urls


def _loop(suspect: _Suspect, evidence: Evidence) -> Finding | None:
    urls = _redirects(suspect, evidence)
    if not is_loop(urls):
        return None
    same = _unchanged(suspect._replace(url=urls[-1]), evidence)
    finding = loop_finding(urls, same.today.rule)
    for other in by_undo(same, urls[-1].host, evidence):
        if other.undo and other.otherwise.addresses:
            return following(finding, other.undo)
    return finding
