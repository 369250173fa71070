"""Asks the daemons why attempts failed, and the replicas of CoreDNS what they would answer."""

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
# For each question: those on its way, the owner of its address, routers, and then others.
MAX_MACHINES_ASKED: Final = 16
# Each replica is asked about every Service, so their number is bounded.
MAX_REPLICAS: Final = 8


async def with_reasons(
    evidence: Evidence, attempts: Iterable[Attempt], status: ClusterStatus, transport: Connector
) -> Evidence:
    """Return the evidence with the daemons' answers to the questions that attempts raise."""
    asked = [*dict.fromkeys(each for attempt in attempts for each in questions(attempt))]
    by_machine: dict[str, list[Question]] = {}
    for question in asked[:MAX_QUESTIONS]:
        for name in _machines_for(question, evidence):
            by_machine.setdefault(name, []).append(question)

    async def ask(name: str) -> Sequence[Sequence[Reason]] | None:
        return await ask_machine(
            name, status, transport, lambda node: node.reasons(by_machine[name])
        )

    answered = await asyncio.gather(*map(ask, by_machine))
    found: dict[Question, list[tuple[str, Reason]]] = {}
    for (name, own), response in zip(by_machine.items(), answered, strict=True):
        for question, reasons in zip(own, response or (), strict=False):
            found.setdefault(question, []).extend((name, each) for each in reasons)
    return evidence.with_facts(reasons=found)


def _machines_for(question: Question, evidence: Evidence) -> list[str]:
    routers = (each.name for each in evidence.topology.of_kind("router"))
    owner = machine_with(evidence, question.address)
    names = dict.fromkeys((*question.path, owner, *routers, *evidence.nodes))
    return [name for name in names if name in evidence.nodes][:MAX_MACHINES_ASKED]


async def ask_machine(
    name: str,
    status: ClusterStatus,
    transport: Connector,
    call: Callable[[NodeClient], Awaitable[T]],
) -> T | None:
    """Return a machine's response; None if it has just failed, or runs an earlier release."""
    for control in (each["control"] for each in machines_of(status) if each["name"] == name):
        with contextlib.suppress(PodwireError, TimeoutError):
            async with asyncio.timeout(2 * HANGING_AFTER_S), NodeClient(control, transport) as node:
                return await call(node)
    return None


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
