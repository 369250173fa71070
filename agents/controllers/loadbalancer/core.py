"""Allocates the address of a LoadBalancer Service from the cluster's pool.

Each address belongs to one Service.  kube-proxy accepts it on every node, and the controller
``announcer`` elects the node that receives its traffic from outside the cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import annotations_of, is_deleting, object_reference
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object

ADDRESS_ANNOTATIONS: Final = ("metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs")
FAILED: Final = "SyncLoadBalancerFailed"
# Another Service may have given its address back.
AGAIN_S: Final = 30.0


def plan_address(
    service: Object | None, pool: Prefix, is_taken: Callable[[str], bool], *, has_failed: bool
) -> Plan:
    """Give a Service its address, or take it back.

    ``is_taken`` tests if another Service, or a machine, has an address; ``has_failed`` whether
    an event has already reported that there is none.
    """
    if service is None or is_deleting(service):
        return Plan()
    spec, has = service["spec"], addresses_of(service)
    ours = [ip for ip in has if parse_ip(ip) in pool]
    reference = object_reference(service, SERVICES)
    if spec.get("type") != "LoadBalancer":
        if not ours:
            return Plan()
        gone = Emit(reference, "Normal", "DeletedLoadBalancer", "Deleted load balancer")
        return Plan((_patch(service, []), gone))
    wanted = _requested(service)
    if spec.get("loadBalancerClass") or (has and not wanted) or wanted in has:
        return Plan()
    found = wanted or _free(pool, is_taken)
    problem = _problem(found, pool, is_taken)
    if problem:
        text = f"Error syncing load balancer: failed to ensure load balancer: {problem}"
        events = () if has_failed else (Emit(reference, "Warning", FAILED, text),)
        return Plan(events, AGAIN_S)
    return Plan(
        (
            Emit(reference, "Normal", "EnsuringLoadBalancer", "Ensuring load balancer"),
            _patch(service, [{"ip": found, "ipMode": "VIP"}]),
            Emit(reference, "Normal", "EnsuredLoadBalancer", "Ensured load balancer"),
        )
    )


def _requested(service: Object) -> str:
    """Return the address that a Service requests by MetalLB's annotation or by its spec, or ""."""
    annotations = annotations_of(service)
    annotated = next((annotations[key] for key in ADDRESS_ANNOTATIONS if key in annotations), "")
    return annotated.strip() or service["spec"].get("loadBalancerIP") or ""


def _free(pool: Prefix, is_taken: Callable[[str], bool]) -> str:
    """The first free address, "" if there is none; a subnet's last one is for broadcasts."""
    numbers = range(pool.network + 1, pool.broadcast) if pool.length < 31 else (pool.network,)
    return next((text for ip in numbers if not is_taken(text := format_ip(ip))), "")


def _problem(address: str, pool: Prefix, is_taken: Callable[[str], bool]) -> str:
    if not address:
        return f"no free address in {pool} (loadBalancerPool)"
    try:
        is_ours = parse_ip(address) in pool
    except UsageError as error:
        return str(error)
    if not is_ours:
        return f"{address} is not in {pool} (loadBalancerPool)"
    return f"{address} is already in use" if is_taken(address) else ""


def _patch(service: Object, ingress: list[Object]) -> Patch:
    body = {
        "metadata": {"resourceVersion": service["metadata"]["resourceVersion"]},
        "status": {"loadBalancer": {"ingress": ingress or None}},
    }
    return Patch(SERVICES, namespace_of(service), name_of(service), body, "status")
