"""Elects the node that announces a LoadBalancer Service, by the rules of MetalLB's layer 2 mode."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.agents.controllers.shared.core.pods import condition_of
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.announcements import ANNOUNCED, addresses_of, announcement
from podwire.emulator.kube.client.meta import format_time, labels_of, object_reference
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Iterable, Set

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.addr import Prefix

ASSIGNED: Final = "nodeAssigned"
EXCLUDED: Final = "node.kubernetes.io/exclude-from-external-load-balancers"


def can_announce(node: Object) -> bool:
    """Return whether a Node is a candidate: it is ready, has a network, and is not excluded."""

    def is_true(condition: str) -> bool:
        return (condition_of(node, condition) or {}).get("status") == "True"

    is_up = is_true("Ready") and not is_true("NetworkUnavailable")
    return is_up and EXCLUDED not in labels_of(node)


def elect(nodes: Iterable[str], address: str) -> str:
    """Return the node with the smallest SHA-256 of ``NODE#ADDRESS``, or "" if there is none."""
    return min(
        nodes, key=lambda node: hashlib.sha256(f"{node}#{address}".encode()).digest(), default=""
    )


def plan_announcement(
    service: Object, slices: Iterable[Object], candidates: Set[str], pool: Prefix, now: float
) -> Plan:
    """Update a Service's condition; ``candidates`` are the names of the Nodes that can announce."""
    current = condition_of(service, ANNOUNCED)
    conditions = (service.get("status") or {}).get("conditions") or ()
    others = [each for each in conditions if each is not current]
    address = _pool_address(service, pool)
    if not address:
        return Plan((_patch(service, others),)) if current else Plan()
    status, reason, message = _decide(service, slices, candidates, address)
    if current and (current["status"], current.get("message")) == (status, message):
        return Plan()
    condition = {
        "type": ANNOUNCED,
        "status": status,
        "reason": reason,
        "message": message,
        "lastTransitionTime": format_time(now),
    }
    patch = _patch(service, [*others, condition])
    if status == "False":
        return Plan((patch,))
    return Plan((patch, Emit(object_reference(service, SERVICES), "Normal", ASSIGNED, message)))


def _pool_address(service: Object, pool: Prefix) -> str:
    """Return the Service's address, or "" if it has none or another load balancer serves it."""
    spec = service["spec"]
    if spec.get("type") != "LoadBalancer" or spec.get("loadBalancerClass"):
        return ""
    first = next(iter(addresses_of(service)), "")
    ip = address_or_none(first)
    return first if ip is not None and ip in pool else ""


def _decide(
    service: Object, slices: Iterable[Object], candidates: Set[str], address: str
) -> tuple[str, str, str]:
    """Return the status, reason and message of the condition."""
    with_endpoints = {
        endpoint.get("nodeName") or ""
        for each in slices
        for endpoint in each.get("endpoints") or ()
        if _can_serve(endpoint.get("conditions") or {})
    }
    if not with_endpoints:
        return "False", "NoEndpoints", "no node answers ARP: the Service has no ready endpoint"
    is_local = service["spec"].get("externalTrafficPolicy") == "Local"
    if node := elect(candidates & with_endpoints if is_local else candidates, address):
        return "True", "NodeAssigned", announcement(node)
    nodes = "every node with a ready endpoint" if is_local else "every node"
    return "False", "NoNodes", f"no node answers ARP: {nodes} is not ready or labeled {EXCLUDED}"


def _can_serve(conditions: Object) -> bool:
    """A terminating pod that still passes its readiness probe keeps its connections."""
    return conditions.get("ready") is not False or bool(conditions.get("serving"))


def _patch(service: Object, conditions: list[Object]) -> Patch:
    body = {
        "metadata": {"resourceVersion": service["metadata"]["resourceVersion"]},
        "status": {"conditions": conditions or None},
    }
    return Patch(SERVICES, namespace_of(service), name_of(service), body, "status")
