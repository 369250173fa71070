"""Explains that a Service, or its manual endpoints, lack the IP version of a client."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    label,
    patch,
)
from podwire.emulator.kube.client.meta import service_versions

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding

_API: Final = "kubernetes"
_PRIMARY_ONLY: Final = (_API, "kube-system/kube-dns")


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
    action = "Give it both families"
    if not service["spec"].get("selector"):
        action = f"Create an IPv{evidence.version} EndpointSlice for it, and give it both families"
    remedy = f"{action}: {_set_policy(service, 'PreferDualStack')}"
    if name in _PRIMARY_ONLY:
        cause = (
            f"Service {name} has no IPv{evidence.version} address: it has only the cluster's "
            f"primary family, IPv{versions[0]}."
        )
        remedy = f"Connect to it over IPv{versions[0]}."
    return about_service(FindingKind.SERVICE_FAMILY, service, cause, remedy)


def endpoints_of_other_family(service: Object, evidence: Evidence) -> Finding | None:
    """Describe a dual-stack Service whose manual endpoints all have the other version."""
    version, other = (6, 4) if evidence.version == 6 else (4, 6)
    if other not in service_versions(service) or other not in evidence.versions:
        return None
    if not endpoints_of(service, None, evidence.of_version(other)):
        return None
    name = label(service)
    cause = f"Service {name} has no selector and no IPv{version} endpoints, only IPv{other} ones"
    remedy = f"Create an EndpointSlice of addressType IPv{version} for it"
    if name == _API:
        cause = (
            f"Service {name} has no IPv{version} endpoints: the API server publishes only the "
            f"cluster's primary family, IPv{other}"
        )
        remedy = f"Restore its single family: {_set_policy(service, 'SingleStack')}"
    return about_service(FindingKind.ENDPOINTS_FAMILY, service, cause, remedy)


def _set_policy(service: Object, policy: str) -> str:
    return patch(service, "service", ("spec", "ipFamilyPolicy"), policy)
