"""Asks the replicas of CoreDNS what they would answer."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import COREFILE, NAMESPACE
from podwire.emulator.diagnosis.core.attempt import UNANSWERED
from podwire.emulator.diagnosis.core.dns import clients, server
from podwire.emulator.diagnosis.core.objects import machine_of, selected_pods
from podwire.emulator.diagnosis.daemons import ask_machine
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import key_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt, Lookup
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsRequest, DnsReview
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

# Each replica is asked about every Service, so their number is bounded.
MAX_REPLICAS: Final = 8


async def dns_reviews(
    evidence: Evidence, status: ClusterStatus, transport: Connector, attempt: Attempt | None = None
) -> dict[str, DnsReview]:
    """Return the reviews by pod: of the name of an attempt, or else of all Services."""
    found: dict[str, DnsReview] = {}

    async def ask(pod: Object, request: DnsRequest) -> None:
        name, key = machine_of(pod["spec"].get("nodeName", ""), evidence), key_of(pod)
        if name in evidence.nodes:
            review = await ask_machine(
                name, status, transport, lambda node: node.review_dns(key, request)
            )
            if review:
                found[name_of(pod)] = review

    await asyncio.gather(*(ask(*each) for each in _requests(evidence, attempt)))
    return dict(sorted(found.items()))


async def with_dns_reviews(
    attempt: Attempt, evidence: Evidence, status: ClusterStatus, transport: Connector
) -> Attempt:
    """Return an attempt with the replicas' answers to its lookup."""
    if attempt.lookup is None or attempt.lookup.source != "dns":
        return attempt
    reviews = await dns_reviews(evidence, status, transport, attempt)
    return _attributed(replace(attempt, dns_reviews=reviews), attempt.lookup, evidence)


def _requests(evidence: Evidence, attempt: Attempt | None) -> list[tuple[Object, DnsRequest]]:
    """Return the pods of cluster DNS, each with what it is asked."""
    if (service := server.dns_service(evidence)) is None:
        return []
    name, resolvers = "", clients.distinct_resolvers(evidence)
    if attempt and attempt.lookup:
        pod = evidence.get("Pod", attempt.client.pod, attempt.client.namespace)
        name, resolvers = attempt.lookup.name, [*filter(None, [clients.resolver_of(pod, evidence)])]
    origin = evidence.origin or evidence
    request: DnsRequest = {
        "name": name,
        "resolvers": [each for each in resolvers if clients.asks(each, service)],
        "services": [_with_only(each, "spec") for each in origin.all("Service")],
        "slices": [_with_only(each, "endpoints") for each in origin.all("EndpointSlice")],
        "config_map": None,
        "standard": COREFILE,
    }
    pods = [p for p in selected_pods(service, evidence) if "deletionTimestamp" not in p["metadata"]]
    return [(p, {**request, "config_map": _config_map(p, evidence)}) for p in pods[:MAX_REPLICAS]]


def _with_only(obj: Object, field: str) -> Object:
    metadata = {key: obj["metadata"].get(key) for key in ("name", "namespace", "labels")}
    return {"metadata": metadata, field: obj.get(field)}


def _config_map(pod: Object, evidence: Evidence) -> Object | None:
    names = (dig(each, "configMap", "name") for each in items(pod, "spec", "volumes"))
    found = (evidence.get("ConfigMap", name, NAMESPACE) for name in names if name)
    return next((each for each in found if dig(each, "data", "Corefile") is not None), None)


def _attributed(attempt: Attempt, lookup: Lookup, evidence: Evidence) -> Attempt:
    """Add the replica and the plugin that answered to the lookup of an attempt."""
    pods = evidence.of_version(evidence.versions[0]).pods_by_address
    queries = (each for each in attempt.made_for("lookup") if not each.failed)
    reached = [name_of(pods[each.endpoint]) for each in queries if each.endpoint in pods]
    is_answered = lookup.error not in UNANSWERED
    # The resolver's own queries may have reached another replica than the traced one.
    for name in (*reached, *attempt.dns_reviews) if reached or is_answered else ():
        answer = dig(attempt.dns_reviews.get(name), "answer")
        if answer and (
            answer["upstream"]
            or (lookup.error and answer["error"])
            or {*lookup.addresses} & {*answer["addresses"]}
        ):
            question = answer["question"] if lookup.error else lookup.question
            by = answer["answered_by"]
            return replace(attempt, lookup=replace(lookup, question=question, replica=name, by=by))
    return attempt
