"""Tests whether a Service would work without a change.

No controller rewrites the EndpointSlices in a trial, so the test follows the selector to the pods
and workloads instead.  ``evidence`` is that of the trial, and ``today`` the real one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.services.addresses import frontend_of, is_unused
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.services.sockets import is_closed, serves
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    ports_of,
    protocol_of,
    selected_pods,
    selected_workloads,
    subject,
)
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from podwire.diagnosis.core.changes.scope import Scope
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object


def leads_to_servers(
    attempt: Attempt | None, scope: Scope, today: Evidence, evidence: Evidence
) -> bool:
    """Return whether the failed connection, or else the scope's Services, lead to servers."""
    connections = attempt.made_for("connect") if attempt else ()
    if failed := [exchange for exchange in connections if exchange.failed]:
        frontend = frontend_of(failed[0], evidence)
        if frontend is None:
            return False
        return _has_servers(frontend.service, frontend.port, today, evidence)
    for known in scope.services:
        service = evidence.get(*subject("Service", known))
        if service is None:
            return False
        if not all(_has_servers(service, port, today, evidence) for port in ports_of(service)):
            return False
    return True


def _has_servers(service: Object, port: Object, today: Evidence, evidence: Evidence) -> bool:
    """Return whether all endpoints of a port listen; a restored workload will add some."""
    if not service["spec"].get("selector"):
        return _has_manual_servers(service, port, evidence)
    pods = selected_pods(service, evidence)
    pods = [pod for pod in pods if not is_finished(pod) and not is_deleting(pod)]
    if ready := [pod for pod in pods if is_ready(pod)]:
        return all(serves(pod, port, evidence) for pod in ready)
    if pods:
        # Only a pod that the undo creates again has no status.
        return any("status" not in pod for pod in pods)
    for kind, workload in selected_workloads(service, evidence):
        is_restored = workload["spec"] != dig(today.get(*subject(kind, workload)), "spec")
        if is_restored and workload["spec"].get("replicas") != 0:
            return True
    return False


def _has_manual_servers(service: Object, port: Object, evidence: Evidence) -> bool:
    endpoints = endpoints_of(service, port, evidence)
    for ip, number, *_ in endpoints:
        if is_unused(ip, evidence) or is_closed(ip, number, protocol_of(port), evidence):
            return False
    return bool(endpoints)
