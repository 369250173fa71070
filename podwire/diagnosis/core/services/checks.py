"""Finds the problems of Services, pods and Ingresses for ``podwire diagnose``, without a probe.

A trace explains whatever made its probe fail.  Here, no client has failed, so states that a healthy
cluster also has are omitted, such as a starting pod, or are only notes, such as an idle Service.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.diagnosis.core.model.finding import Finding, FindingKind, Subject
from podwire.diagnosis.core.services.addresses import invalid_endpoint, is_within
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.services.images import check_stand_ins
from podwire.diagnosis.core.services.ingress_access import closure
from podwire.diagnosis.core.services.ingress_backends import backend_mismatch
from podwire.diagnosis.core.services.ingresses import class_problem
from podwire.diagnosis.core.services.pods import (
    PASSING,
    is_overdue,
    why_not_ready,
)
from podwire.diagnosis.core.services.proxy_pods import is_needed
from podwire.diagnosis.core.services.standby import may_be_standby
from podwire.diagnosis.core.services.target_ports import port_problem
from podwire.diagnosis.core.services.traffic import check_balancers
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    ports_of,
    punctuated,
    selected_pods,
    subject,
)
from podwire.diagnosis.core.views.selectors import selected
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.client.unemulated_addresses import unemulated_addresses
from podwire.emulator.userland.ingress.core.routes import routes_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object

# ``dns/server.py`` checks this Service and its pods.
_CLUSTER_DNS: Final = Subject("Service", "kube-dns", "kube-system")
_NO_MATCHING_POD: Final = (FindingKind.SELECTOR_MISMATCH, FindingKind.SELECTOR_NAMESPACE)
# The reasons for which a Service may lack endpoints on purpose.
_IDLE: Final = (
    FindingKind.SCALED_TO_ZERO,
    FindingKind.NO_SELECTOR,
    FindingKind.NO_MATCHING_NODE,
    FindingKind.ROLLOUT_PAUSED,
)


def check(evidence: Evidence) -> list[Finding]:
    """Return the problems of Services, pods and Ingresses, one of each kind per object."""
    problems = [
        *check_balancers(evidence),
        *_check_services(evidence),
        *_check_pods(evidence),
        *_check_ingresses(evidence),
        *check_stand_ins(evidence),
    ]
    distinct: dict[tuple[FindingKind, Subject], Finding] = {}
    for finding in problems:
        if finding.kind in PASSING and not finding.is_note:
            continue
        key = (finding.kind, finding.subject)
        # An idle workload can be a note for one Service, and a finding for another.
        if key not in distinct or distinct[key].is_note:
            distinct[key] = finding
    return list(map(punctuated, distinct.values()))


def _check_services(evidence: Evidence) -> Iterator[Finding]:
    """Yield the problems of all Services except that of cluster DNS."""
    for service in evidence.all("Service"):
        if subject("Service", service) == _CLUSTER_DNS:
            continue
        for finding in filter(None, _check_service(service, evidence)):
            # Requests fail if an Ingress or a route sends them to an idle Service.
            is_note = _is_idle(finding, service, evidence) and not is_needed(service, evidence)
            yield replace(finding, is_note=is_note)


def _check_service(service: Object, evidence: Evidence) -> Iterator[Finding | None]:
    """Yield the result of each check of a Service, which is None if the check passes."""
    if not ports_of(service):
        yield why_no_endpoints(service, evidence)
    for port in ports_of(service):
        if is_headless(service):
            # Its port is often a placeholder, on which nothing has to listen.
            yield why_no_endpoints(service, evidence, port)
        else:
            # The simulated connections do not find a closed port that a policy hides.
            yield port_problem(service, port, evidence)
        for endpoint in endpoints_of(service, port, evidence):
            # Without a probe, nothing is known about addresses outside the cluster's ranges.
            ip = endpoint.ip
            if ip in unemulated_addresses(service):
                continue
            if is_within(ip, evidence.pod_cidr) or is_within(ip, evidence.service_cidr):
                yield invalid_endpoint(service, ip, evidence)


def _is_idle(finding: Finding, service: Object, evidence: Evidence) -> bool:
    """Return whether a finding shows only that a Service's pods are not meant to run now."""
    if finding.kind in _NO_MATCHING_POD:
        # A CronJob has no pods between its runs.
        selector = {"matchLabels": service["spec"].get("selector")}
        return any(selected("CronJob", namespace_of(service), selector, evidence))
    return finding.kind in _IDLE


def _check_pods(evidence: Evidence) -> Iterator[Finding]:
    """Yield why pods are not ready, except those of cluster DNS."""
    dns_pods = set()
    if dns_service := evidence.get(*_CLUSTER_DNS):
        dns_pods = {subject("Pod", pod) for pod in selected_pods(dns_service, evidence)}
    for pod in evidence.all("Pod"):
        finding = why_not_ready(pod, evidence)
        if finding is None or finding.subject in dns_pods:
            continue
        if finding.kind == FindingKind.POD_PROBE and may_be_standby(pod, evidence):
            cause = f"{finding.cause}; it may be a stand-by, since its Service has other endpoints"
            finding = replace(finding, cause=cause, is_note=True)
        if finding.kind == FindingKind.POD_STARTING and is_overdue(pod, evidence):
            cause = f"{finding.cause}; it has taken minutes, but its output shows progress"
            finding = replace(finding, cause=cause, is_note=True)
        yield finding


def _check_ingresses(evidence: Evidence) -> Iterator[Finding]:
    """Yield the Ingresses that no controller serves, or that name a wrong backend."""
    for ingress in evidence.all("Ingress"):
        if finding := class_problem(ingress, evidence) or closure(ingress, evidence):
            yield finding
        for route in routes_of(ingress):
            if finding := backend_mismatch(route, evidence):
                yield _as_placeholder(finding) if route.redirects else finding


def _as_placeholder(finding: Finding) -> Finding:
    """Turn the problem of a backend that gets no requests into a note."""
    cause = f"{finding.cause}; the Ingress redirects all requests, so it does not need a backend"
    return replace(finding, cause=cause, is_note=True)
