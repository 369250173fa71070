"""``status.loadBalancer`` of Services and Ingresses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def ingress_addresses(obj: Object) -> list[str]:
    """Addresses and names of a load balancer, each once and sorted."""
    ingress = items(obj, "status", "loadBalancer", "ingress")
    found = {str(i.get("ip") or i.get("hostname") or "") for i in ingress}
    return sorted(found - {""})
