"""Explains a lookup that failed, was slow, or gave the wrong address."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.diagnosis.core.attempt import UNANSWERED, Attempt, Destination
from podwire.emulator.diagnosis.core.dns import clients, names, server
from podwire.emulator.diagnosis.core.exchanges import arrival
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    with_effect,
)
from podwire.emulator.diagnosis.core.objects import label, listed, subject
from podwire.emulator.diagnosis.core.path import duration
from podwire.emulator.diagnosis.core.services.pods import TRANSIENT
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.net.steps import DropOrigin
from podwire.emulator.userland.dns.core.checks import full_name

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.diagnosis.core.attempt import Exchange, Lookup
    from podwire.emulator.diagnosis.core.evidence import Evidence

    Explainer = Callable[[Attempt, Evidence], Finding | None]

# A lookup is slow if it takes this long, and much longer than the connection's round trip.
SLOW_S: Final = 0.5
SLOW_ROUND_TRIPS: Final = 20


def explain_lookup(attempt: Attempt, evidence: Evidence, explain: Explainer) -> Finding | None:
    """Return the cause of a problem with the lookup; ``explain`` finds that of a lost packet."""
    lookup = attempt.lookup
    if lookup is None:
        return _of_direct_query(attempt, evidence)
    case = _Case(attempt, lookup, evidence, explain)
    probes = tuple(each for each in attempt.exchanges if each.purpose != "lookup")
    has_failed = any(each.failed for each in probes)
    if not lookup.error:
        found = server.why_wrong(attempt.dns_reviews, evidence) or case.wrong_address(has_failed)
        return found if found or has_failed or attempt.lost else case.slowness()
    found = case.failure() or case.unknown()
    if has_failed and lookup.error in UNANSWERED:
        # The Service's address was tried too.  What breaks both is best shown by the connection.
        other = explain(replace(attempt, lookup=None, exchanges=probes), evidence)
        if other is not None and _is_root(other, found, attempt.client.pod):
            return with_effect(other, f"{lookup.name} does not resolve")
    return found


def _of_direct_query(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a probe that is sent to cluster DNS itself, unless it is lost on the way."""
    steps = [step for each in attempt.exchanges for step in each.steps]
    if any(each.get("origin") == DropOrigin.DNS_FAULT for each in steps):
        return server.not_responding()
    service = server.dns_service(evidence)
    own = {(each, server.PORT, "udp") for each in items(service, "spec", "clusterIPs")}
    probes = [each for each in attempt.exchanges if (each.address, each.port, each.protocol) in own]
    if service is None or not probes:
        return None
    reviews = evidence.dns_reviews if all(arrival(each.steps) for each in probes) else {}
    return server.why_down(service, evidence) or server.why_wrong(reviews, evidence)


def _is_root(of_connection: Finding, of_lookup: Finding, client: str) -> bool:
    """Whether the connection's cause also explains the lookup, at which the client stops."""
    about = of_connection.subject
    is_of_server = about.kind == "Pod" and about.name != client and about != of_lookup.subject
    if is_of_server and of_lookup.depth is not Depth.UNKNOWN:
        return False
    return of_connection.depth <= of_lookup.depth and of_connection.depth is not Depth.UNKNOWN


class _Case:
    """One lookup, with the pod that made it and the Service that it probably meant."""

    def __init__(
        self, attempt: Attempt, lookup: Lookup, evidence: Evidence, explain: Explainer
    ) -> None:
        self._attempt, self._lookup, self._evidence = attempt, lookup, evidence
        self._explain, self._about, client = explain, Subject("Name", lookup.name), attempt.client
        self._pod = evidence.get("Pod", client.pod, client.namespace)
        name = self._name = names.parse_name(lookup.name, client.namespace, evidence)
        self._service = evidence.get("Service", name.service, name.namespace) if name else None
        self._server = server.service_at(lookup.servers[0], evidence) if lookup.servers else None
        self._query = next(iter(attempt.made_for("lookup")), None)
        answers = (each["answer"] for each in attempt.dns_reviews.values())
        self._answer = next(filter(None, answers), None)

    def failure(self) -> Finding | None:
        """Return the reason why the name does not resolve."""
        lookup, evidence = self._lookup, self._evidence
        if evidence.api_error:
            return self._lost_query()
        found = self._resolver_problem() if lookup.source == "dns" else None
        is_misnamed = self._name is not None and self._service is None
        if found is not None and not (is_misnamed and found.kind in TRANSIENT):
            return found
        # If the server answers other queries, it is waiting for its upstream.
        is_lost = self._query is not None and self._query.failed and not self._is_unanswered()
        if lookup.error in UNANSWERED and is_lost:
            return None
        if self._name is None:
            return names.why_not_external(lookup, self._answer, evidence)
        if self._service is None:
            return names.why_no_service(self._name, evidence)
        return self._wrong_search() or names.why_no_records(
            self._name, self._service, lookup, self._answer, evidence
        )

    def _wrong_search(self) -> Finding | None:
        if self._pod is None or self._name is None:
            return None
        meant = full_name(self._name.service, self._name.namespace, self._name.host)
        return clients.wrong_search(self._pod, self._lookup.name, meant, self._evidence)

    def _resolver_problem(self) -> Finding | None:
        """Return the reason why the queries reach no server that knows Services."""
        lookup, evidence, pod = self._lookup, self._evidence, self._pod
        is_silent = lookup.error in UNANSWERED
        if pod is not None:
            if self._service is not None and (found := clients.asks_node(pod, evidence)):
                return found
            is_vacant = not lookup.servers or not server.may_serve(lookup.servers[0], evidence)
            is_wrong = is_vacant if is_silent else self._service is not None and not self._server
            if is_wrong and (found := clients.wrong_server(pod, lookup.servers, evidence)):
                return found
        if self._server is not None and (found := server.why_down(self._server, evidence)):
            return found
        found = server.why_wrong(self._attempt.dns_reviews, evidence)
        return found or (self._lost_query() if is_silent else None)

    def _is_unanswered(self) -> bool:
        """Whether a query reached the server, which may be waiting for its upstream."""
        steps = self._query.steps if self._query else ()
        is_one_way = all(e["direction"] == "request" and e["event"] != "drop" for e in steps)
        return is_one_way and arrival(steps) is not None

    def _lost_query(self) -> Finding | None:
        query = self._query
        if query is None or query.result == "ok" or self._is_unanswered():
            return None
        # Unlike other datagrams, a query that is not answered has failed.
        found = self._explain_as_packet(query if query.failed else replace(query, result="timeout"))
        if found is None or found.kind in (FindingKind.POLICY_DNS, FindingKind.DNS_DOWN):
            return found
        effect = f"the DNS queries of {self._attempt.client.label} are lost"
        cause = f"{effect[0].upper()}{effect[1:]}: {found.cause}"
        return with_effect(replace(found, cause=cause), effect)

    def _explain_as_packet(self, query: Exchange) -> Finding | None:
        target = Destination(query.address, query.address, query.port, query.protocol)
        attempt = Attempt(self._attempt.client, target, None, (replace(query, purpose="connect"),))
        found = self._explain(attempt, self._evidence)
        return found if found and found.depth is not Depth.UNKNOWN else None

    def unknown(self) -> Finding:
        """Describe a failure whose cause is not known."""
        lookup, steps = self._lookup, self._query.steps if self._query else ()
        servers = listed(lookup.servers) or "no name server"
        cause = f"The cause is unknown: asking {servers} for {lookup.name} ends with {lookup.error}"
        if lookup.error in UNANSWERED and steps:
            cause += f"; last seen on {steps[-1]['node']}: {quoted(steps[-1]['detail'])}"
        remedy = f"Read the log of CoreDNS: kubectl -n {NAMESPACE} logs -l k8s-app=kube-dns"
        return Finding(FindingKind.UNKNOWN, Depth.UNKNOWN, cause, remedy, self._about)

    def wrong_address(self, has_failed: bool) -> Finding | None:
        """Return a finding if the pod's own settings lead the name away from its Service."""
        pod, service, lookup = self._pod, self._service, self._lookup
        if not (pod and service and clients.is_foreign(lookup.addresses, service, self._evidence)):
            return None
        if lookup.source != "hosts":
            return self._wrong_search() if lookup.source == "dns" and not lookup.aliases else None
        found = clients.shadowed(pod, lookup.name, service, self._evidence)
        if found or not has_failed or lookup.name != (pod["spec"].get("hostname") or name_of(pod)):
            return found
        cause = (
            f"In pod {label(pod)}, {lookup.name} is {listed(lookup.addresses)} because that is "
            f"its hostname, which hides Service {label(service)}"
        )
        remedy = f"Use the name {name_of(service)}.{namespace_of(service)}"
        return Finding(FindingKind.HOSTS_SHADOW, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))

    def slowness(self) -> Finding | None:
        """Return the reason why the lookup took much longer than the connection."""
        lookup, query, probes = self._lookup, self._query, self._attempt.made_for("connect")
        round_trip_s = max((each.round_trip_s or 0.0 for each in probes), default=0.0)
        if lookup.duration_s < max(SLOW_S, SLOW_ROUND_TRIPS * round_trip_s):
            return None
        took = (
            f"The lookup of {lookup.name} takes {duration(lookup.duration_s)}, the connection only "
            f"{duration(round_trip_s)}"
        )
        found = server.injected_fault(self._evidence) if self._server else None
        if found is None and self._pod and not server.may_serve(lookup.servers[0], self._evidence):
            found = clients.wrong_server(self._pod, lookup.servers, self._evidence)
        found = found or self._lost_query()
        if found is None and query and (query.round_trip_s or 0.0) >= SLOW_S:
            found = self._explain_as_packet(query)
        if found is None:
            cause = f"{took}: DNS queries or their responses are lost or late"
            remedy = f"Trace it again, or watch the queries with '{suggest('capture')}'"
            return Finding(FindingKind.DNS_SLOW, Depth.UNKNOWN, cause, remedy, self._about)
        return replace(found, cause=f"{took}. {found.cause}")
