"""Reports the Services that have an address only because of the cluster file's pool."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.objects import about_service, label
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import annotations_of
from podwire.emulator.kube.metallb.allocation import FALLBACK_REASON

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Object
    from podwire.emulator.diagnosis.core.finding import Finding


def uses_fallback_pool(service: Object) -> Finding | None:
    """Explain why MetalLB would not give a Service the address that it has."""
    reason = annotations_of(service).get(FALLBACK_REASON)
    if not reason or not addresses_of(service):
        return None
    cause = (
        f"Service {label(service)} uses the cluster file's loadBalancerPool; MetalLB would leave "
        f"it pending: {reason}"
    )
    pools = "kubectl get ipaddresspools -A -o yaml"
    remedy = (
        "Give one IPAddressPool free addresses of all the Service's IP families, and let it assign "
        f"them automatically or name it in the annotation metallb.io/address-pool: {pools}"
    )
    return about_service(FindingKind.LOAD_BALANCER_FALLBACK, service, cause, remedy)
