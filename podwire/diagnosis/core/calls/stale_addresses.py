"""Explains a server that connects to an address which nothing has any more.

nginx and many other programs resolve a name once, when they start.  If the Service or the pod
behind that name is recreated, they keep its former address.  The general advice for an unused
address, to use a name instead, does not help then.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.calls.former_owners import former_owner
from podwire.diagnosis.core.calls.own_resolvers import other_name_server
from podwire.diagnosis.core.dns.server import PORT as DNS_PORT
from podwire.diagnosis.core.history.losses import RECENT_S, histories, losses_of
from podwire.diagnosis.core.history.periods import time_span
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject, reworded
from podwire.diagnosis.core.services.addresses import is_unused, is_within
from podwire.diagnosis.core.services.sockets import listeners_at
from podwire.diagnosis.core.views.objects import kubectl, label, subject
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.diagnosis.core.views.selectors import WORKLOADS
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Destination
    from podwire.diagnosis.core.model.evidence import Evidence, Object

MAX_STALE_NOTES: Final = 8


def with_stale_address(finding: Finding, attempt: Attempt, evidence: Evidence) -> Finding:
    """Return the cause of a server's own attempt, with the server's part in it if that is known."""
    pod = evidence.get("Pod", attempt.client.pod, attempt.client.namespace)
    if not attempt.is_observed or pod is None:
        return finding
    if finding.kind != FindingKind.UNUSED_ADDRESS:
        return _with_name_server(finding, attempt.destination, pod, evidence)
    address = finding.subject.name
    owner = former_owner(address, evidence)
    former = owner.service if owner else None
    server = f"Pod {label(pod)}"
    is_query = attempt.destination.port == DNS_PORT
    if former is None and is_query and (mistake := other_name_server(address, pod, evidence)):
        cause, remedy = mistake.cause, mistake.remedy
    elif former is None:
        cause = (
            f"{server} connects to {address}, which no pod or Service has: it has resolved a name "
            "before the name's address changed, or its configuration has that address."
        )
        remedy = resolve_again(pod, evidence).after(
            "Configure the name of a Service; if it has one,"
        )
    elif current := evidence.get("Service", name_of(former), namespace_of(former)):
        cause = (
            f"{server} still connects to {address}, the address that Service {label(former)} had "
            f"before it was deleted and created again as {current['spec'].get('clusterIP')}."
        )
        finding = replace(finding, kind=FindingKind.STALE_ADDRESS)
        remedy = resolve_again(pod, evidence).after("If its configuration has the Service's name,")
    else:
        cause = f"{server} connects to {address} of Service {label(former)}, which was deleted."
        remedy = resolve_again(pod, evidence).after("Create the Service again, and then")
    return reworded(finding, cause, remedy=remedy, subject=subject("Pod", pod))


def _with_name_server(
    finding: Finding, target: Destination, pod: Object, evidence: Evidence
) -> Finding:
    """Explain a query to a loopback address, or to an unknown one that gives no response."""
    if target.port != DNS_PORT or target.kind:
        return finding
    is_absent = finding.kind == FindingKind.NO_LISTENER or finding.depth is Depth.UNKNOWN
    mistake = other_name_server(target.host, pod, evidence) if is_absent else None
    return replace(mistake, kind=finding.kind) if mistake else finding


def resolve_again(pod: Object, evidence: Evidence) -> Remedy:
    """Return how to make a pod's server resolve its names again."""
    advice = "make it resolve the name again"
    owner = workload_of(pod)
    if owner.kind in WORKLOADS and (workload := evidence.get(*owner)):
        return Remedy(advice, kubectl("rollout restart", workload, owner.kind.lower()))
    for container in items(pod, "spec", "containers"):
        repository = container.get("image", "").rpartition("/")[2]
        if repository.startswith("nginx"):
            reload = ("-c", container["name"], "--", "nginx", "-s", "reload")
            return Remedy(advice, kubectl("exec", pod, "", *reload))
    return Remedy("restart the server, so that it resolves the name again.")


def _lost_calls(evidence: Evidence) -> list[tuple[float, str, str]]:
    """Return the age, the source and the address of each recent lost call, newest first."""
    calls = []
    for loss in losses_of(evidence):
        if loss.flow["protocol"] in ("tcp", "udp"):
            calls.append((loss.period.ended_s, loss.flow["source"], loss.flow["dialed"]))
    for _, history in histories(evidence):
        for connection in history["unanswered"]:
            calls.append((connection["age_s"], connection["source"], connection["dialed"]))
    return sorted(call for call in calls if call[0] <= RECENT_S)


def stale_notes(evidence: Evidence) -> list[Finding]:
    """Return a note for each server that has just called an address which nothing has."""
    notes: dict[Subject, Finding] = {}
    for age_s, source, address in _lost_calls(evidence):
        view = evidence.of_version(version_of(address))
        pod = view.pods_by_address.get(source)
        is_in_range = is_within(address, view.pod_cidr) or is_within(address, view.service_cidr)
        if pod is None or not is_in_range or not is_unused(address, view):
            continue
        if not listeners_at(source, view):
            continue
        origin = "it may have kept a former one"
        if former := former_owner(address, view):
            origin = f"it is a former address of Service {label(former.service)}"
        cause = (
            f"Pod {label(pod)} lost packets to {address} {time_span(age_s)} ago, "
            f"and no pod or Service has that address; {origin}."
        )
        remedy = resolve_again(pod, view).after("If its requests still fail,")
        about = subject("Pod", pod)
        note = Finding(FindingKind.STALE_ADDRESS, Depth.SERVICE, cause, remedy, about, is_note=True)
        notes.setdefault(about, note)
    return list(notes.values())[:MAX_STALE_NOTES]
