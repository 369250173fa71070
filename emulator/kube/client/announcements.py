"""The condition of a LoadBalancer Service that names the node which answers ARP for its address.

The control plane elects the node and writes the condition; each node's speaker reads it.  MetalLB's
speakers each run the election instead, but then every node would have to watch all Nodes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

ANNOUNCED: Final = "podwire.dev/Announced"


def announcement(node: str) -> str:
    """Return the condition's message, which is also that of MetalLB's event."""
    return f'announcing from node "{node}" with protocol "layer2"'


def announcing_node(service: Mapping[str, Any]) -> str:
    """Return the name of the Node that announces a Service, or "" if none does."""
    for condition in (service.get("status") or {}).get("conditions") or ():
        if condition.get("type") == ANNOUNCED and condition.get("status") == "True":
            return str(condition.get("message", "")).partition('"')[2].partition('"')[0]
    return ""


def addresses_of(service: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the addresses that a Service has from a load balancer."""
    ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    return tuple(each["ip"] for each in ingress if each.get("ip"))
