"""Explains that a Service does not have the IP version with which a client connects."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.cluster.diagnosis.core.services.objects import about_service, kubectl, label
from podwire.emulator.kube.client.meta import service_versions

if TYPE_CHECKING:
    from podwire.emulator.cluster.diagnosis.core.attempt import Attempt
    from podwire.emulator.cluster.diagnosis.core.evidence import Evidence
    from podwire.emulator.cluster.diagnosis.core.finding import Finding


def explain_other_family(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause if the target is a single-stack Service of the other version."""
    target = attempt.destination
    service = evidence.get(target.kind, target.name, target.namespace)
    if target.kind != "Service" or service is None or not service["spec"].get("ipFamilies"):
        return None
    versions = service_versions(service)
    if evidence.version in versions or any(each.purpose == "connect" for each in attempt.exchanges):
        return None
    name = label(service)
    cause = f"Service {name} has no IPv{evidence.version} address: it is IPv{versions[0]} only."
    patch = """-p '{"spec":{"ipFamilyPolicy":"PreferDualStack"}}'"""
    remedy = f"Give it both families: {kubectl('patch', service, 'service')} {patch}"
    return about_service("service-family", service, cause, remedy)
