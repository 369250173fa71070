"""Treats the queries that CoreDNS forwards as calls of its pods.

A lookup can depend on an upstream server even if it is for a Service, because the resolver first
tries the name in each search domain.  The replicas' reviews name these queries,
``diagnosis/failing_pods.py`` has them walked, and the usual explainers find why one is lost.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.diagnosis.core.journal.undoing import continued
from podwire.diagnosis.core.model.attempt import Flow
from podwire.diagnosis.core.model.families import only, version_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind, as_clause, replacing
from podwire.diagnosis.core.reasons import finding_of
from podwire.diagnosis.core.views.objects import machine_of
from podwire.emulator.kube.client.meta import pod_ips

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.dns_review import DnsReview, UpstreamQuery

# These say that no server is at the address, so the Corefile's choice is the mistake.
_NO_SERVER: Final = (
    FindingKind.UNUSED_ADDRESS,
    FindingKind.NO_INTERNET,
    FindingKind.NO_NEIGHBOUR,
    FindingKind.NO_LISTENER,
)


def forwarded(
    reviews: Mapping[str, DnsReview], evidence: Evidence
) -> Iterator[tuple[UpstreamQuery, list[Flow]]]:
    """Yield each query of each replica, with a flow to each server that it tries."""
    for name, review in reviews.items():
        pod = (evidence.origin or evidence).get("Pod", name, NAMESPACE)
        if pod is None:
            continue
        for query in review["upstream_queries"]:
            node, protocol = machine_of(pod["spec"]["nodeName"], evidence), query["protocol"]
            flows = [
                Flow(node, source, address, port, protocol, full_size=False)
                for address, port in query["servers"]
                for source in only(pod_ips(pod), version_of(address))
            ]
            if len(flows) == len(query["servers"]):
                yield query, flows


def is_vague(finding: Finding) -> bool:
    """Return whether the path of a forwarded query may explain a lookup better than a finding."""
    is_of_name = finding.kind == FindingKind.DNS_UPSTREAM and finding.subject.kind == "Name"
    return is_of_name or finding.depth is Depth.UNKNOWN


def unanswered(query: UpstreamQuery, loss: Finding) -> Finding:
    """Return the finding for a query that is lost on the way to its servers, for this cause."""
    of_corefile = finding_of(node="", reason=query["reason"])
    if loss.kind in _NO_SERVER or loss.depth is Depth.UNKNOWN:
        return replacing(continued(of_corefile, as_clause(loss.problem)), loss)
    clause = f"CoreDNS gets no response from its upstream server {query['servers'][0][0]}"
    return replace(continued(loss, clause), is_note=False)
