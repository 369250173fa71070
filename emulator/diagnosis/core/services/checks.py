"""Finds the problems of Services, pods and Ingresses without a probe."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.emulator.diagnosis.core.finding import Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    events_of,
    ports_of,
    punctuated,
    selected_pods,
    subject,
)
from podwire.emulator.diagnosis.core.selectors import selected
from podwire.emulator.diagnosis.core.services.addresses import invalid_endpoint, is_within
from podwire.emulator.diagnosis.core.services.endpoints import port_problem, why_no_endpoints
from podwire.emulator.diagnosis.core.services.ingresses import backend_mismatch, class_problem
from podwire.emulator.diagnosis.core.services.pods import TRANSIENT, why_not_ready
from podwire.emulator.diagnosis.core.services.proxy_pods import is_needed
from podwire.emulator.diagnosis.core.services.traffic import check_balancers
from podwire.emulator.kube.apimachinery.objects import items, namespace_of
from podwire.emulator.userland.ingress.core.routes import routes_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

# The checks of the DNS layer cover this Service and its pods.
_CLUSTER_DNS: Final = Subject("Service", "kube-dns", "kube-system")
_REFUSALS_AT_START: Final = 3
_OF_SELECTORS: Final = (FindingKind.SELECTOR_MISMATCH, FindingKind.SELECTOR_NAMESPACE)
_IDLE: Final = (
    FindingKind.SCALED_TO_ZERO,
    FindingKind.NO_SELECTOR,
    FindingKind.NO_MATCHING_NODE,
    FindingKind.ROLLOUT_PAUSED,
)
_NOT_REPORTED: Final = TRANSIENT | {FindingKind.ENDPOINTS_STALE}


def check(evidence: Evidence) -> list[Finding]:
    """Return the problems of Services, pods and Ingresses, one of each kind per object."""
    found: dict[tuple[str, Subject], Finding] = {}
    for each in _problems(evidence):
        if each is not None and each.kind not in _NOT_REPORTED:
            key = each.kind, each.subject
            if key not in found or found[key].is_note:
                found[key] = each
    return [*map(punctuated, found.values())]


def _problems(evidence: Evidence) -> Iterator[Finding | None]:
    yield from check_balancers(evidence)
    dns_pods = set()
    for service in evidence.all("Service"):
        if subject("Service", service) == _CLUSTER_DNS:
            dns_pods = {subject("Pod", pod) for pod in selected_pods(service, evidence)}
        else:
            for each in filter(None, _of_service(service, evidence)):
                yield replace(each, is_note=_is_valid(each, service, evidence))
    for pod in evidence.all("Pod"):
        problem = None if subject("Pod", pod) in dns_pods else why_not_ready(pod, evidence)
        if problem and not (
            problem.kind == FindingKind.POD_PROBE and _is_warming_up(pod, evidence)
        ):
            yield problem
    for ingress in evidence.all("Ingress"):
        yield class_problem(ingress, evidence)
        yield from (backend_mismatch(each, evidence) for each in routes_of(ingress))


def _is_valid(found: Finding, service: Object, evidence: Evidence) -> bool:
    """Whether a Service may lack endpoints on purpose; not if an Ingress or a route needs it."""
    selector = {"matchLabels": service["spec"].get("selector")}
    jobs = selected("CronJob", namespace_of(service), selector, evidence)
    is_idle = found.kind in _IDLE or (found.kind in _OF_SELECTORS and any(jobs))
    return is_idle and not is_needed(service, evidence)


def _is_warming_up(pod: Object, evidence: Evidence) -> bool:
    """Whether a pod's probes may fail only because its server has not started yet."""
    statuses = items(pod, "status", "containerStatuses")
    is_first_run = all("running" in each["state"] and not each["restartCount"] for each in statuses)
    if not statuses or not is_first_run:
        return False
    if not all(each.get("started", True) for each in statuses):
        return True
    failures = events_of(pod, evidence, "Unhealthy")
    return bool(failures) and all(
        "refused" in each.get("message", "") and each.get("count", 1) < _REFUSALS_AT_START
        for each in failures
    )


def _of_service(service: Object, evidence: Evidence) -> Iterator[Finding | None]:
    if not ports_of(service):
        yield why_no_endpoints(service, evidence)
    for port in ports_of(service):
        # A headless Service's port is often a placeholder.
        if is_headless(service):
            yield why_no_endpoints(service, evidence, port)
        else:  # a walk does not find a closed port that a policy hides
            yield port_problem(service, port, evidence)
        for each in endpoints_of(service, port, evidence):
            if is_within(each.ip, evidence.pod_cidr) or is_within(each.ip, evidence.service_cidr):
                yield invalid_endpoint(service, each.ip, evidence)
