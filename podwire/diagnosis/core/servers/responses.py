"""Compares the responses of the endpoints that share a client's requests.

A status of 400 or more is a failure if another endpoint responds to the same request with success.
Different content is weaker evidence, since replicas print their own names and a canary has a newer
page.  It counts only between different applications, and is a failure only if the journal shows
that one of them has joined the other's Service.

A second application behind a Service is a failure only if it has joined by an edit, or more than 3
s after both the Service and the first application.  Otherwise, nothing shows which one is meant,
and it is a note.
"""

from __future__ import annotations

import re
from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind
from podwire.diagnosis.core.servers.handling import ROUTE
from podwire.diagnosis.core.services.addresses import invalid_endpoint
from podwire.diagnosis.core.services.applications import is_stranger
from podwire.diagnosis.core.services.membership import why_endpoint
from podwire.diagnosis.core.services.sockets import serves
from podwire.diagnosis.core.views.objects import (
    about_service,
    endpoints_of,
    kubectl,
    label,
    listed,
    ports_of,
    show,
    subject,
)
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.oci.core.references import AUTO_STAND_IN
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.client.meta import created_at

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object

# Two bodies are clearly different if less than this part of their words is in both.
MIN_SHARED_WORDS: Final = 0.75
# ``diagnose`` compares this many workloads of one Service.
MAX_WORKLOADS: Final = 8


def is_error(response: Exchange) -> bool:
    """Return whether a request has failed, or has got a status of 400 or more."""
    return response.failed or response.http_status >= HTTPStatus.BAD_REQUEST


def is_success(response: Exchange) -> bool:
    """Return whether a request has got a status of the class 2xx."""
    return not response.failed and response.http_status // 100 == 2


def as_failed(response: Exchange) -> Exchange:
    """Return a response that counts as a failure."""
    return response if response.failed else replace(response, result="http-error")


def with_disagreement(responses: Sequence[Exchange]) -> list[Exchange]:
    """Return the responses to one request; error statuses are failures unless all have one."""
    if all(map(is_error, responses)):
        return list(responses)
    return [as_failed(each) if is_error(each) else each for each in responses]


def has_other_content(first: Exchange, second: Exchange, evidence: Evidence) -> bool:
    """Return whether two bodies differ in more than numbers and the names of their servers."""
    words, other_words = _words(first, evidence), _words(second, evidence)
    return len(words & other_words) < MIN_SHARED_WORDS * len(words | other_words)


def _words(response: Exchange, evidence: Evidence) -> set[str]:
    """Return the words of a body that all replicas of its server would send."""
    body = response.body
    if pod := evidence.pods_by_address.get(response.endpoint):
        # The name in a stand-in's response says nothing about the program that it replaces.
        images = [container.get("image") for container in items(pod, "spec", "containers")]
        body = body.replace(name_of(pod), "" if AUTO_STAND_IN in images else workload_of(pod).name)
    return {word for word in re.findall(r"\w+", body.lower()) if word.isalpha()}


def server_name(ip: str, evidence: Evidence) -> str:
    """Name the server at an address: "pod web-1", or the address."""
    pod = evidence.pods_by_address.get(ip)
    return f"pod {label(pod)}" if pod else ip


def why_status_differs(
    service: Object, responses: Sequence[Exchange], evidence: Evidence
) -> Finding | None:
    """Explain a Service of which only some endpoints respond with an error status."""
    odd = [each for each in responses if each.failed and each.http_status]
    right = [each for each in responses if not each.failed]
    if not odd or not right:
        return None
    ip = odd[0].endpoint
    cause = (
        f"Service {label(service)} sends requests to {server_name(ip, evidence)}, which responds "
        f"with HTTP {odd[0].http_status}, while {_responders(right, evidence)} with "
        f"HTTP {right[0].http_status}"
    )
    if membership := why_endpoint(service, ip, [each.endpoint for each in right], evidence):
        cause += f"; {membership.reason}"
        return about_service(FindingKind.WRONG_ENDPOINT, service, cause, membership.remedy)
    # Nothing distinguishes this replica, so another layer may know why it fails.
    pod = evidence.pods_by_address.get(ip)
    remedy = Remedy("Read its log", kubectl("logs", pod)) if pod else "Read the server's log"
    about = subject("Pod", pod) if pod else subject("Service", service)
    return Finding(FindingKind.SYMPTOM, Depth.UNKNOWN, cause, remedy, about)


def _responders(responses: Sequence[Exchange], evidence: Evidence) -> str:
    """Return a subject and its verb, such as "pod a and pod b respond"."""
    names = listed(server_name(each.endpoint, evidence) for each in responses)
    return f"{names} responds" if len(responses) == 1 else f"{names} respond"


def why_backend_differs(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a weighted backend whose endpoints all reject what another backend serves."""
    backend, decision = attempt.backend, attempt.decision
    if backend is None or decision is None or decision.route is None:
        return None
    responses = [response.exchange for response in backend.responses]
    right = [each.destination.name for each in attempt.onward if each.responses]
    if (
        not right
        or not responses
        or not all(is_error(each) and each.http_status for each in responses)
    ):
        return None
    cause = (
        f"HTTPRoute {label(decision.route)} sends {attempt.share * 100:.3g} % of the requests to "
        f"Service {backend.destination.name}, whose {server_name(responses[0].endpoint, evidence)} "
        f"responds with HTTP {responses[0].http_status}, unlike Service {listed(right)}."
    )
    route = show(decision.route, ROUTE.lower())
    remedy = Remedy("Repair that backend, or remove it from the rule; see", route)
    about = subject(ROUTE, decision.route)
    return Finding(FindingKind.MISROUTED, Depth.SERVICE, cause, remedy, about)


def why_content_differs(
    service: Object, responses: Sequence[Exchange], evidence: Evidence
) -> tuple[Finding, list[Exchange]] | None:
    """Return a finding or a note about endpoints of another application, and their responses."""
    pods = evidence.pods_by_address
    served = [each for each in responses if is_success(each) and each.endpoint in pods]
    result = None
    for candidate in served:
        pod = pods[candidate.endpoint]
        right = [
            each
            for each in served
            if is_stranger(pod, [pods[each.endpoint]])
            and has_other_content(candidate, each, evidence)
        ]
        right_ips = [each.endpoint for each in right]
        membership = (
            why_endpoint(service, candidate.endpoint, right_ips, evidence) if right else None
        )
        if membership is None:
            continue
        cause = (
            f"Service {label(service)} sends requests to pod {label(pod)}, which responds with "
            f"other content than {listed(server_name(ip, evidence) for ip in right_ips)}; "
            f"{membership.reason}"
        )
        finding = about_service(FindingKind.WRONG_ENDPOINT, service, cause, membership.remedy)
        odd = [each for each in served if each not in right]
        if membership.is_new:
            return finding, odd
        result = result or (replace(finding, is_note=True), odd)
    return result


def check_members(evidence: Evidence) -> Iterator[Finding]:
    """Yield the Services with pods of two applications; as notes, unless one has joined later."""
    for service in evidence.all("Service"):
        by_workload = {}
        for endpoint in endpoints_of(service, None, evidence):
            if pod := evidence.pods_by_address.get(endpoint.ip):
                by_workload[workload_of(pod)] = endpoint.ip, pod
        members = dict(list(by_workload.values())[:MAX_WORKLOADS])
        if len(members) > 1 and (finding := _stranger(service, members, evidence)):
            yield finding


def _stranger(service: Object, members: dict[str, Object], evidence: Evidence) -> Finding | None:
    """Explain the newest of a Service's pods, given by address, that may not belong there."""
    note = None
    servers = [
        ip
        for ip, pod in members.items()
        if any(serves(pod, port, evidence) for port in ports_of(service))
    ]
    for ip, pod in sorted(members.items(), key=lambda member: -created_at(member[1])):
        # Without its only server, the Service could not work at all.
        if servers == [ip]:
            continue
        others = {address: other for address, other in members.items() if address != ip}
        # The checks of Services report an address that has passed to another pod.
        if not is_stranger(pod, others.values()) or invalid_endpoint(service, ip, evidence):
            continue
        membership = why_endpoint(service, ip, others, evidence)
        if membership is None:
            continue
        cause = (
            f"Service {label(service)} sends connections to pod {label(pod)}, which runs "
            f"another application than {listed(map(label, others.values()))}; {membership.reason}"
        )
        finding = about_service(FindingKind.WRONG_ENDPOINT, service, cause, membership.remedy)
        if membership.is_new:
            return finding
        # Nothing shows which of the applications is meant, so no command can exclude the other.
        describe = kubectl("describe", service, "service")
        remedy = Remedy("If that is not intended, make the Service select only one; see", describe)
        note = note or replace(finding, remedy=remedy, is_note=True)
    return note
