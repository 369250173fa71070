"""``status.loadBalancer`` of Services and Ingresses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.addresses import parse_address, validate_ip
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def ingress_addresses(obj: Object) -> list[str]:
    """Addresses and names of a load balancer, each once and sorted."""
    ingress = items(obj, "status", "loadBalancer", "ingress")
    found = {str(i.get("ip") or i.get("hostname") or "") for i in ingress}
    return sorted(found - {""})


def validate_ingress_points(new: Object, _: Object) -> list[FieldError]:
    """Validate the addresses and names of a load balancer."""
    out: list[FieldError] = []
    for i, point in enumerate(items(new, "status", "loadBalancer", "ingress")):
        where = f"status.loadBalancer.ingress[{i}]"
        if ip := point.get("ip"):
            out += validate_ip(ip, f"{where}.ip")
            out += fe.optional_one_of(f"{where}.ipMode", point.get("ipMode"), ("Proxy", "VIP"))
        elif "ipMode" in point:
            out.append(fe.forbidden(f"{where}.ipMode", "may not be specified when `ip` is not set"))
        if name := point.get("hostname"):
            out += fe.checked(f"{where}.hostname", name, dns1123_subdomain)
            if parse_address(name) is not None:
                text = "must be a DNS name, not an IP address"
                out.append(fe.invalid(f"{where}.hostname", name, text))
    return out
