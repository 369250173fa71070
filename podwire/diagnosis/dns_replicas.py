"""Queries each replica of CoreDNS for the response that it would give, and for its mistakes."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import COREFILE
from podwire.diagnosis.core.dns import config_maps, pod_changes, server
from podwire.diagnosis.core.model.attempt import UNANSWERED
from podwire.diagnosis.core.views.objects import machine_of, selected_pods
from podwire.diagnosis.core.views.resolvers import asks, distinct_resolvers, resolver_of
from podwire.diagnosis.daemons import ask_machine
from podwire.emulator.host.control.dns_review import DEFAULT_DOMAIN
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.client.meta import key_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Lookup
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsRequest, DnsReview, PodResolver
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

# Each replica is asked about every Service, so their number is bounded.
MAX_REPLICAS: Final = 8


async def dns_reviews(
    evidence: Evidence, status: ClusterStatus, transport: Connector, attempt: Attempt | None = None
) -> dict[str, DnsReview]:
    """Return each DNS pod's review of the name of an attempt, or else of all Services."""
    reviews: dict[str, DnsReview] = {}

    async def ask(pod: Object, request: DnsRequest) -> None:
        name = machine_of(pod["spec"].get("nodeName", ""), evidence)
        if name not in evidence.nodes:
            return
        review = await ask_machine(
            name, status, transport, lambda node: node.review_dns(key_of(pod), request)
        )
        if review:
            reviews[name_of(pod)] = review

    await asyncio.gather(*(ask(pod, request) for pod, request in _dns_requests(evidence, attempt)))
    return dict(sorted(reviews.items()))


async def with_dns_reviews(
    attempt: Attempt, evidence: Evidence, status: ClusterStatus, transport: Connector
) -> Attempt:
    """Return an attempt with the replicas' answers to its lookup."""
    if attempt.lookup is None or attempt.lookup.source != "dns":
        return attempt
    reviews = await dns_reviews(evidence, status, transport, attempt)
    return _with_responder(replace(attempt, dns_reviews=reviews), attempt.lookup, evidence)


def _dns_requests(evidence: Evidence, attempt: Attempt | None) -> list[tuple[Object, DnsRequest]]:
    """Return the pods of cluster DNS, each with the request for its review."""
    service = server.dns_service(evidence)
    if service is None:
        return []
    if attempt and attempt.lookup:
        name, error = attempt.lookup.name, attempt.lookup.error
        client = evidence.get("Pod", attempt.client.pod, attempt.client.namespace)
        own_resolver = resolver_of(client, evidence)
        resolvers: list[PodResolver] = []
        if own_resolver:
            resolvers.append({**own_resolver, "pods": [attempt.client.pod]})
    else:
        name = error = ""
        resolvers = distinct_resolvers(evidence)
    # DNS serves the addresses of both IP versions.
    origin = evidence.origin or evidence
    request: DnsRequest = {
        "name": name,
        "resolvers": [_with_time(each, evidence) for each in resolvers if asks(each, service)],
        "services": [_with_only(obj, "spec") for obj in origin.all("Service")],
        "slices": [_with_only(obj, "endpoints") for obj in origin.all("EndpointSlice")],
        "config_map": None,
        "files": {},
        "undos": [],
        "standard": COREFILE.replace(DEFAULT_DOMAIN, evidence.cluster_domain),
        "domain": evidence.cluster_domain,
        "error": error,
    }
    requests: list[tuple[Object, DnsRequest]] = []
    for pod in selected_pods(service, evidence):
        if "deletionTimestamp" not in pod["metadata"] and len(requests) < MAX_REPLICAS:
            own = request.copy()
            own["config_map"] = config_maps.corefile_source(pod, evidence)
            own["files"] = config_maps.mounted_files(pod, evidence)
            own["undos"] = config_maps.config_undos(pod, evidence)
            requests.append((pod, own))
    return requests


def _with_time(resolver: PodResolver, evidence: Evidence) -> PodResolver:
    """Add to a resolver since when it exists, if CoreDNS's configuration can be newer."""
    pod = evidence.get("Pod", resolver["pods"][0], resolver["namespace"])
    if pod is None or not evidence.object_changes:
        return resolver
    return {**resolver, "settings_time": pod_changes.settings_time(pod, evidence)}


def _with_only(obj: Object, field: str) -> Object:
    """Return an object with one field and its identity, which keeps the request small."""
    metadata = {key: obj["metadata"].get(key) for key in ("name", "namespace", "labels")}
    return {"metadata": metadata, field: obj.get(field)}


def _with_responder(attempt: Attempt, lookup: Lookup, evidence: Evidence) -> Attempt:
    """Add the replica and the plugin that answered to the lookup of an attempt."""
    pods = evidence.of_version(evidence.versions[0]).pods_by_address
    reached = []
    for query in attempt.made_for("lookup"):
        if not query.failed and query.endpoint in pods:
            reached.append(name_of(pods[query.endpoint]))
    if not reached and lookup.error in UNANSWERED:
        return attempt
    # The resolver's own queries may have reached another replica than the traced one.
    for name in (*reached, *attempt.dns_reviews):
        answer = dig(attempt.dns_reviews.get(name), "answer")
        if answer and _is_consistent(answer, lookup):
            question = answer["question"] if lookup.error else lookup.question
            lookup = replace(lookup, question=question, replica=name, by=answer["answered_by"])
            return replace(attempt, lookup=lookup)
    return attempt


def _is_consistent(answer: Object, lookup: Lookup) -> bool:
    """Return whether the result of a lookup can have come from a replica with this answer."""
    if answer["upstream"]:
        return True  # the review does not know what the upstream server returns
    if lookup.error and answer["error"]:
        return True
    return not set(lookup.addresses).isdisjoint(answer["addresses"])
