"""Explains the lookup of a trace if it failed, was slow, or gave the wrong address.

A DNS query is a packet too, so a firewall, a policy or a broken link can lose it.  The layers that
explain lost packets are above this one, and ``causes`` passes them in as the function ``explain``.
This module calls it with a made-up attempt that has the query as its only connection.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.diagnosis.core.dns import clients, names, pod_changes, server
from podwire.diagnosis.core.model.attempt import UNANSWERED, Attempt, Destination
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    with_effect,
)
from podwire.diagnosis.core.packets.exchanges import arrival
from podwire.diagnosis.core.packets.step_texts import duration
from podwire.diagnosis.core.reasons import finding_of
from podwire.diagnosis.core.services.addresses import is_unused
from podwire.diagnosis.core.services.pods import TRANSIENT
from podwire.diagnosis.core.views.objects import label, listed, subject
from podwire.emulator.base.commands import advise, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.diagnosis.core.model.attempt import Exchange, Lookup
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsAnswer, DnsCapture

    Explainer = Callable[[Attempt, Evidence], Finding | None]

# A lookup is slow if it takes this long, and as long as this many round trips of the connection.
SLOW_S: Final = 0.5
SLOW_ROUND_TRIPS: Final = 20


def explain_lookup(attempt: Attempt, evidence: Evidence, explain: Explainer) -> Finding | None:
    """Return the cause of a problem with the lookup; ``explain`` finds that of a lost packet."""
    lookup = attempt.lookup
    if lookup is None:
        return _explain_direct_query(attempt, evidence)
    case = _LookupCase(attempt, lookup, evidence, explain)
    probes = tuple(exchange for exchange in attempt.exchanges if exchange.purpose != "lookup")
    has_failed_probe = any(probe.failed for probe in probes)

    if not lookup.error:
        if finding := server.why_wrong(attempt.dns_reviews, evidence):
            return finding
        if finding := case.why_wrong_address(has_failed_probe=has_failed_probe):
            return finding
        # A failed or lossy connection matters more than a slow lookup, and may cause it.
        if has_failed_probe or attempt.lost:
            return None
        return case.why_slow()

    of_lookup = case.why_failed() or case.unknown_cause()
    if has_failed_probe and lookup.error in UNANSWERED:
        # The trace has also tried the Service's address.  What breaks both the lookup and the
        # connection is best shown by the connection.
        connection = replace(attempt, lookup=None, exchanges=probes, follows_lost_lookup=True)
        of_connection = explain(connection, evidence)
        if of_connection and _also_explains(of_connection, of_lookup, attempt.client.pod):
            return with_effect(of_connection, f"{lookup.name} does not resolve")
    return of_lookup


def is_known_name(attempt: Attempt, finding: Finding | None) -> bool:
    """Return whether a name that is no object's is meant to resolve, or has resolved before."""
    if finding is not None and finding.kind == FindingKind.NAME_DELETED:
        return True
    for review in attempt.dns_reviews.values():
        former = review["former"]
        if review["is_served"] or (former and finding and former.kind == finding.kind):
            return True
    return False


def _explain_direct_query(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a trace whose target is cluster DNS itself, unless the network lost its probe."""
    for exchange in attempt.exchanges:
        if any(step["origin"] == DropOrigin.DNS_FAULT for step in exchange.steps):
            return server.not_responding()
    service = server.dns_service(evidence)
    queries = [exchange for exchange in attempt.exchanges if _is_query_to(service, exchange)]
    if service is None or not queries:
        return None
    if finding := server.why_down(service, evidence):
        return finding
    if all(arrival(query.steps) for query in queries):
        return server.why_wrong(evidence.dns_reviews, evidence)
    return None


def _is_query_to(service: Object | None, exchange: Exchange) -> bool:
    is_query = exchange.port == server.PORT and exchange.protocol == "udp"
    return is_query and exchange.address in items(service, "spec", "clusterIPs")


def _also_explains(of_connection: Finding, of_lookup: Finding, client_pod: str) -> bool:
    """Return whether the cause of a failed connection also explains the failed lookup."""
    if of_connection.depth is Depth.UNKNOWN:
        return False
    if of_lookup.depth is Depth.UNKNOWN:
        return True
    about = of_connection.subject
    if about.kind == "Pod" and about.name != client_pod and about != of_lookup.subject:
        # A problem of the server's pod is a second fault.  A real client stops at the lookup.
        return False
    return of_connection.depth <= of_lookup.depth


class _LookupCase:
    """One lookup, with the pod that made it and the Service that it probably meant."""

    def __init__(
        self, attempt: Attempt, lookup: Lookup, evidence: Evidence, explain: Explainer
    ) -> None:
        self._attempt = attempt
        self._lookup = lookup
        self._evidence = evidence
        self._explain = explain
        client = attempt.client
        # None if the client is a machine.
        self._pod = evidence.get("Pod", client.pod, client.namespace)
        # The name is None if it is external, and the Service also if it does not exist.
        self._name = self._meant_name()
        self._service = self._name.find(evidence) if self._name else None
        # The Service that has the address of the client's first name server, if there is one.
        self._dns_service = None
        if lookup.servers:
            self._dns_service = server.service_at(lookup.servers[0], evidence)
        # The traced query, if there is one.
        queries = attempt.made_for("lookup")
        self._query = queries[0] if queries else None

    def _meant_name(self) -> names.ServiceName | None:
        """Return the Service that the name stands for, by itself or with the pod's own domains."""
        lookup, evidence = self._lookup, self._evidence
        name = names.parse_name(lookup.name, self._attempt.client.namespace, evidence)
        if self._pod is None or not lookup.error or (name and name.find(evidence)):
            return name
        # If the Corefile has served the name, its change is the more direct explanation.
        or_formerly = self._former_answer() is None
        searched = pod_changes.searched_service(
            self._pod, lookup.name, evidence, or_formerly=or_formerly
        )
        return searched or name

    def why_failed(self) -> Finding | None:
        """Return the reason why the name does not resolve."""
        if self._evidence.api_error:
            # Without the API's objects, only the path of the query can be examined.
            return self._why_query_lost()

        if self._lookup.source == "dns" and (finding := self._why_no_server_answers()):
            # A wrong name would still fail after the DNS pods have started.
            is_name_wrong = self._name is not None and self._service is None
            if not (is_name_wrong and finding.kind in TRANSIENT):
                return finding

        is_query_lost = self._query and self._query.failed and not self._is_server_waiting()
        if self._lookup.error in UNANSWERED and is_query_lost:
            # No server has seen the name, so the name is not to blame.
            return None
        return self._why_name_fails()

    def _why_no_server_answers(self) -> Finding | None:
        """Return the reason why the queries reach no working server that knows Services."""
        evidence = self._evidence
        if finding := self._why_other_server_is_asked():
            return finding
        if self._dns_service and (finding := server.why_down(self._dns_service, evidence)):
            return finding
        if finding := server.why_wrong(self._attempt.dns_reviews, evidence):
            return finding
        if self._lookup.error in UNANSWERED:
            return self._why_query_lost()
        return None

    def _why_other_server_is_asked(self) -> Finding | None:
        """Return a finding if the pod's choice of a name server explains the failure."""
        pod, servers, evidence = self._pod, self._lookup.servers, self._evidence
        if pod is None:
            return None
        is_served = any(review["is_served"] for review in self._attempt.dns_reviews.values())
        is_in_cluster = self._service is not None or is_served
        if is_in_cluster and (finding := clients.asks_node(pod, evidence)):
            return finding
        if self._lookup.error in UNANSWERED:
            # Silence is the choice's fault only if there is no server at that address.
            is_wrong = not servers or not server.may_serve(servers[0], evidence)
        else:
            # So is an error if the Service exists, and the server is not one of the cluster.
            is_wrong = is_in_cluster and self._dns_service is None
        return clients.wrong_server(pod, servers, evidence) if is_wrong else None

    def _why_name_fails(self) -> Finding | None:
        """Return the reason why a working server has no address for the name."""
        lookup, evidence = self._lookup, self._evidence
        answer = self._predicted_answer()
        if finding := self._why_own_name_fails(answer):
            return finding
        if self._name is None:
            return names.why_not_external(lookup, answer, evidence)
        if self._service is None:
            return names.why_no_service(self._name, evidence)
        if finding := self._why_captured() or self._wrong_search():
            return finding
        return names.why_no_records(self._name, self._service, lookup, answer, evidence)

    def _why_own_name_fails(self, answer: DnsAnswer | None) -> Finding | None:
        """Explain a name that the Corefile has served, or forwards to a server in the cluster."""
        lookup = self._lookup
        if self._name is not None:
            # No upstream server would know what looks like a Service's name.  The Service may
            # exist, if the name is in a second zone of the cluster or is an alias.
            former = self._former_answer()
            return former if former and former.kind != FindingKind.DNS_UPSTREAM else None
        if answer and answer["upstream"] and lookup.error not in ("NXDOMAIN", "NODATA"):
            finding = names.why_upstream_is_down(lookup.name, answer, self._evidence)
            if finding is not None:
                return finding
        return self._why_captured() or self._former_answer()

    def _former_answer(self) -> Finding | None:
        """Return the change of CoreDNS's configuration that has altered the name's answer."""
        for review in self._attempt.dns_reviews.values():
            if reason := review["former"]:
                return finding_of(node="", reason=reason)
        return None

    def _why_not_former_address(self) -> Finding | None:
        """Explain the wrong address of a name that is no Service's, or no longer."""
        if self._name and names.deletion_of(self._name, self._evidence):
            return names.why_no_service(self._name, self._evidence)
        if finding := self._why_captured():
            return finding
        if all(is_unused(address, self._evidence) for address in self._lookup.addresses):
            return self._former_answer()
        return None

    def _why_captured(self) -> Finding | None:
        """Return a finding if a wildcard in a search domain of the pod has answered."""
        for review in self._attempt.dns_reviews.values():
            for capture in review["captures"]:
                return clients.captured(capture, self._evidence)
        return None

    def _why_captured_upstream(self, pod: Object) -> Finding | None:
        """Explain a Service's name that a server other than CoreDNS has in a search domain."""
        lookup, name = self._lookup, self._name
        domain = self._evidence.cluster_domain
        if name is None or not lookup.question or lookup.question.endswith(f".{domain}"):
            return None
        capture: DnsCapture = {
            "namespace": namespace_of(pod),
            "pod": name_of(pod),
            "name": lookup.name,
            "wanted": name.in_full(self._evidence),
            "question": lookup.question,
            "response": f"{lookup.question} has the address {listed(lookup.addresses)}",
        }
        return clients.captured(capture, self._evidence)

    def _predicted_answer(self) -> DnsAnswer | None:
        """Return what the first running DNS pod would answer to the query."""
        for review in self._attempt.dns_reviews.values():
            if review["answer"]:
                return review["answer"]
        return None

    def _wrong_search(self) -> Finding | None:
        """Return a finding if the pod's resolver never asks for the Service's full name."""
        if self._pod is None or self._name is None:
            return None
        wanted = self._name.in_full(self._evidence)
        return clients.wrong_search(self._pod, self._lookup.name, wanted, self._evidence)

    def _is_server_waiting(self) -> bool:
        """Return whether the server got the query and sent nothing, as if awaiting its upstream."""
        steps = self._query.steps if self._query else ()
        if any(step["direction"] != "request" or step["event"] == "drop" for step in steps):
            return False
        return arrival(steps) is not None

    def _why_query_lost(self) -> Finding | None:
        """Return the reason why the network lost the query or its response."""
        query = self._query
        if query is None or query.result == "ok" or self._is_server_waiting():
            return None
        if not query.failed:
            # Unlike other datagrams, a query that is not answered has failed.
            query = replace(query, result="timeout")
        finding = self._explain_as_packet(query)
        if finding is None or finding.kind in (FindingKind.POLICY_DNS, FindingKind.DNS_DOWN):
            # These causes already mention DNS.
            return finding
        loss = f"DNS queries of {self._attempt.client.label} are lost"
        return with_effect(replace(finding, cause=f"The {loss}: {finding.cause}"), f"the {loss}")

    def _explain_as_packet(self, query: Exchange) -> Finding | None:
        """Return the cause that a trace to the name server would find, if it knows one."""
        target = Destination(
            label=query.address, host=query.address, port=query.port, protocol=query.protocol
        )
        connection = replace(query, purpose="connect")
        attempt = Attempt(self._attempt.client, target, exchanges=(connection,))
        finding = self._explain(attempt, self._evidence)
        if finding is None or finding.depth is Depth.UNKNOWN:
            return None
        return finding

    def unknown_cause(self) -> Finding:
        """Describe a failure whose cause is not known."""
        lookup = self._lookup
        servers = listed(lookup.servers) or "no name server"
        cause = f"The cause is unknown: asking {servers} for {lookup.name} ends with {lookup.error}"
        if lookup.error in UNANSWERED and self._query and self._query.steps:
            last_step = self._query.steps[-1]
            cause += f"; last seen on {last_step['node']}: {quoted(last_step['detail'])}"
        remedy = Remedy(
            "Read the log of CoreDNS", f"kubectl -n {NAMESPACE} logs -l k8s-app=kube-dns"
        )
        about = Subject("Name", lookup.name)
        return Finding(FindingKind.UNKNOWN, Depth.UNKNOWN, cause, remedy, about)

    def why_wrong_address(self, *, has_failed_probe: bool) -> Finding | None:
        """Return a finding if the pod's settings or a change lead the name away from its server."""
        pod, service, lookup = self._pod, self._service, self._lookup
        if service is None:
            # Only a failure shows that the address of another name is not the intended one.
            return self._why_not_former_address() if has_failed_probe else None
        if finding := self._why_captured():
            return finding
        if not (pod and clients.is_foreign(lookup.addresses, service, self._evidence)):
            return None
        # An alias is meant to lead to a foreign address.
        if lookup.source == "dns" and not lookup.aliases:
            former = self._former_answer() if has_failed_probe else None
            return former or self._wrong_search() or self._why_captured_upstream(pod)
        if lookup.source != "hosts":
            return None
        if finding := clients.shadowed(pod, lookup.name, service, self._evidence):
            return finding

        # The kubelet also puts the pod's own name into the file.  If the pod could connect to
        # itself, that may be what it wanted.
        hostname = pod["spec"].get("hostname") or name_of(pod)
        if not has_failed_probe or lookup.name != hostname:
            return None
        cause = (
            f"In pod {label(pod)}, {lookup.name} is {listed(lookup.addresses)} because that is "
            f"its hostname, which hides Service {label(service)}"
        )
        remedy = f"Use the name {name_of(service)}.{namespace_of(service)}"
        return Finding(FindingKind.HOSTS_SHADOW, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))

    def why_slow(self) -> Finding | None:
        """Return a finding if the lookup took much longer than the connection."""
        lookup = self._lookup
        round_trips = [probe.round_trip_s or 0.0 for probe in self._attempt.made_for("connect")]
        round_trip_s = max(round_trips, default=0.0)
        if lookup.duration_s < max(SLOW_S, SLOW_ROUND_TRIPS * round_trip_s):
            return None
        symptom = (
            f"The lookup of {lookup.name} takes {duration(lookup.duration_s)}, the connection only "
            f"{duration(round_trip_s)}"
        )
        if finding := self._cause_of_delay():
            return replace(finding, cause=f"{symptom}. {finding.cause}")
        cause = f"{symptom}: DNS queries or their responses are lost or late"
        capture = advise(str(suggest("capture")), in_browser="tcpdump -ni any port 53")
        remedy = f"Trace it again, or watch the queries with '{capture}'"
        about = Subject("Name", lookup.name)
        return Finding(FindingKind.DNS_SLOW, Depth.UNKNOWN, cause, remedy, about)

    def _cause_of_delay(self) -> Finding | None:
        """Return what delays a lookup: a fault, a dead first server, or the path of the query."""
        pod, servers, query = self._pod, self._lookup.servers, self._query
        if self._dns_service and (finding := server.injected_fault(self._evidence)):
            return finding
        # The resolver tries its second server only after the first one has timed out.
        if pod and not server.may_serve(servers[0], self._evidence):
            finding = clients.wrong_server(pod, servers, self._evidence)
            if finding is not None:
                return finding
        if finding := self._why_query_lost():
            return finding
        if query and (query.round_trip_s or 0.0) >= SLOW_S:
            return self._explain_as_packet(query)
        return None
