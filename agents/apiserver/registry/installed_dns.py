"""Lets a user's Service replace the Service of the built-in DNS server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.registry.services import cluster_ips
from podwire.agents.apiserver.registry.supplied import is_managed_by_user
from podwire.emulator.kube.apimachinery.objects import dig, name_of

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

NAMESPACE: Final = "kube-system"
NAME: Final = "kube-dns"


def is_replaced_by(installed: Object | None, new: Object, namespace: str) -> bool:
    """Whether a new Service takes the name or address of the one that came with the cluster."""
    if installed is None or is_managed_by_user(installed):
        return False
    if (namespace, name_of(new)) == (NAMESPACE, NAME):
        return True
    return not {*cluster_ips(new)}.isdisjoint(cluster_ips(installed))


def inherit_address(installed: Object, new: Object) -> None:
    """Give a Service that takes the name the address, too, unless it wants another."""
    address = dig(installed, "spec", "clusterIP")
    family = "IPv6" if ":" in address else "IPv4"
    is_same_family = (dig(new, "spec", "ipFamilies") or [family])[0] == family
    if name_of(new) == NAME and not dig(new, "spec", "clusterIP") and is_same_family:
        new["spec"]["clusterIP"] = address
