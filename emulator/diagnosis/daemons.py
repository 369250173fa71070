"""Collects the evidence that depends on a failure, by querying the daemons.

``with_reasons`` queries the routing daemons and controllers for the decisions behind a missing
route or address.  ``dns_reviews`` queries each replica of CoreDNS for the response that it would
give to a name, and for the plugin that would give it.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING, Final, TypeVar

from podwire.agents.controllers.clusterdns.core import COREFILE, NAMESPACE
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.emulator.diagnosis.core.attempt import UNANSWERED
from podwire.emulator.diagnosis.core.dns import clients, server
from podwire.emulator.diagnosis.core.objects import machine_of, selected_pods
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.reasons import questions
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import key_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt, Lookup
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsRequest, DnsReview
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

T = TypeVar("T")

# The attempts come in the order of their importance, so the last questions are left out.
MAX_QUESTIONS: Final = 96
# For each question: those on its path, the owner of its address, routers, and then others.
MAX_MACHINES_ASKED: Final = 16
# Each replica is asked about every Service, so their number is bounded.
MAX_REPLICAS: Final = 8


async def with_reasons(
    evidence: Evidence, attempts: Iterable[Attempt], status: ClusterStatus, transport: Connector
) -> Evidence:
    """Return the evidence with the daemons' answers to the questions that attempts raise."""
    by_machine = _questions_by_machine(attempts, evidence)

    async def ask(name: str) -> Sequence[Sequence[Reason]] | None:
        return await ask_machine(
            name, status, transport, lambda node: node.reasons(by_machine[name])
        )

    responses = await asyncio.gather(*map(ask, by_machine))
    answers: dict[Question, list[tuple[str, Reason]]] = {}
    for name, response in zip(by_machine, responses, strict=True):
        for question, reasons in zip(by_machine[name], response or (), strict=False):
            answers.setdefault(question, []).extend((name, reason) for reason in reasons)
    return evidence.with_facts(reasons=answers)


def _questions_by_machine(
    attempts: Iterable[Attempt], evidence: Evidence
) -> dict[str, list[Question]]:
    raised: list[Question] = []
    for attempt in attempts:
        raised += questions(attempt)
    by_machine: dict[str, list[Question]] = {}
    for question in list(dict.fromkeys(raised))[:MAX_QUESTIONS]:
        for name in _machines_for(question, evidence):
            by_machine.setdefault(name, []).append(question)
    return by_machine


def _machines_for(question: Question, evidence: Evidence) -> list[str]:
    """Return the responding machines that are most likely to know the answer to a question."""
    routers = [router.name for router in evidence.topology.of_kind("router")]
    owner = machine_with(evidence, question.address)
    names = dict.fromkeys((*question.path, owner, *routers, *evidence.nodes))
    responding = [name for name in names if name in evidence.nodes]
    return responding[:MAX_MACHINES_ASKED]


async def ask_machine(
    name: str,
    status: ClusterStatus,
    transport: Connector,
    call: Callable[[NodeClient], Awaitable[T]],
) -> T | None:
    """Return a machine's response; None if it has just failed, or runs an earlier release."""
    for machine in machines_of(status):
        if machine["name"] != name:
            continue
        with contextlib.suppress(PodwireError, TimeoutError):
            client = NodeClient(machine["control"], transport)
            async with asyncio.timeout(2 * HANGING_AFTER_S), client as node:
                return await call(node)
    return None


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
        name = attempt.lookup.name
        client = evidence.get("Pod", attempt.client.pod, attempt.client.namespace)
        own_resolver = clients.resolver_of(client, evidence)
        resolvers = [own_resolver] if own_resolver else []
    else:
        name = ""
        resolvers = clients.distinct_resolvers(evidence)
    # DNS serves the addresses of both IP versions.
    origin = evidence.origin or evidence
    request: DnsRequest = {
        "name": name,
        "resolvers": [resolver for resolver in resolvers if clients.asks(resolver, service)],
        "services": [_with_only(obj, "spec") for obj in origin.all("Service")],
        "slices": [_with_only(obj, "endpoints") for obj in origin.all("EndpointSlice")],
        "config_map": None,
        "standard": COREFILE,
    }
    requests: list[tuple[Object, DnsRequest]] = []
    for pod in selected_pods(service, evidence):
        if "deletionTimestamp" not in pod["metadata"] and len(requests) < MAX_REPLICAS:
            requests.append((pod, {**request, "config_map": _config_map(pod, evidence)}))
    return requests


def _with_only(obj: Object, field: str) -> Object:
    """Return an object with one field and its identity, which keeps the request small."""
    metadata = {key: obj["metadata"].get(key) for key in ("name", "namespace", "labels")}
    return {"metadata": metadata, field: obj.get(field)}


def _config_map(pod: Object, evidence: Evidence) -> Object | None:
    """Return the ConfigMap with a Corefile that a pod mounts, or None."""
    for volume in items(pod, "spec", "volumes"):
        name = dig(volume, "configMap", "name")
        if not name:
            continue
        config_map = evidence.get("ConfigMap", name, NAMESPACE)
        if dig(config_map, "data", "Corefile") is not None:
            return config_map
    return None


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
