"""Plans the writes and events that give a LoadBalancer Service its addresses.

kube-proxy accepts an address on every node, and the controller ``announcer`` decides which nodes
receive its traffic from outside the cluster.  Events about the cluster file's pool are those of a
cloud provider; events about IPAddressPools are MetalLB's.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    is_deleting,
    labels_of,
    object_reference,
)
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.metallb.allocation import (
    FALLBACK_REASON,
    FROM_POOL,
    AllocationError,
    annotation,
    quoted,
    size_of,
)
from podwire.emulator.kube.metallb.kinds import POOLS
from podwire.emulator.kube.metallb.model import DEFAULT_POOL
from podwire.emulator.net.addr import address_or_none, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.allocation import Allocator
    from podwire.emulator.kube.metallb.model import Config

# The field manager of the controllers' writes.
MANAGER: Final = "kube-controller-manager"
# The applications of the Services that the controllers create, which have no managedFields.
_OWN_APPLICATIONS: Final = ("ingress-nginx", "podwire-gateway")
FAILED: Final = "SyncLoadBalancerFailed"
CLOUD_EVENTS: Final = ("EnsuringLoadBalancer", "EnsuredLoadBalancer", "DeletedLoadBalancer", FAILED)
METALLB_EVENTS: Final = ("IPAllocated", "AllocationFailed", "ClearAssignment", "UnknownAddressPool")
# These have no counterpart in a cloud provider or MetalLB.
OWN_EVENTS: Final = ("FallbackPoolUsed", "AddressChanged")
# A failed allocation is retried after this time: a node that had the address may have left.
AGAIN_S: Final = 30.0
# A pool's counters are 64-bit integers, which an IPv6 range can exceed.
MAX_COUNT: Final = (1 << 63) - 1


class Outcome(NamedTuple):
    """What to do, and why the Service does not get the address that it needs, if so."""

    plan: Plan = Plan()
    problem: str = ""


def plan_address(allocator: Allocator, reported: str = "") -> Outcome:
    """Plan to give a Service its addresses, or to take them back.

    ``reported`` is the problem of the last outcome, for which no second event is emitted.
    """
    service, config = allocator.service, allocator.config
    spec, current = service["spec"], addresses_of(service)
    if is_deleting(service) or spec.get("loadBalancerClass"):
        return Outcome()
    had = _pool_name(config, current) or annotations_of(service).get(FROM_POOL, "")
    if not had and current and _has_assigned(service):
        # The cluster file's pool has changed since then.
        had = DEFAULT_POOL
    if spec.get("type") != "LoadBalancer":
        if not had:
            return Outcome()
        gone = _event(service, "Normal", "DeletedLoadBalancer", "Deleted load balancer")
        return Outcome(Plan((_patch(service, (), ""), gone)))
    text = annotation(service, "loadBalancerIPs") or spec.get("loadBalancerIP") or ""
    requested = {each.strip() for each in text.split(",") if each}
    # Another controller's addresses stay.
    if not had and (not config.pools or (current and requested <= {*current})):
        return Outcome()
    current = tuple(each for each in current if had and address_or_none(each) is not None)
    try:
        addresses = allocator.choose(current)
    except AllocationError as error:
        return _plan_failure(allocator, current, str(error), reported)
    pool = _pool_name(config, addresses)
    fallback = allocator.fallback_reason() if pool == DEFAULT_POOL else ""
    if addresses == current:
        return Outcome(Plan(_keep(service, addresses, pool, fallback)))
    patch = _patch(service, addresses, pool, fallback)
    moved = _moved(service, addresses, is_requested=bool(requested))
    if pool != DEFAULT_POOL:
        assigned = _event(service, "Normal", "IPAllocated", f"Assigned IP {quoted(addresses)}")
        return Outcome(Plan((patch, *_cleared(allocator, current), assigned, *moved)))
    actions: tuple[Patch | Emit, ...] = (
        _event(service, "Normal", "EnsuringLoadBalancer", "Ensuring load balancer"),
        patch,
        *_cleared(allocator, current),
        _event(service, "Normal", "EnsuredLoadBalancer", "Ensured load balancer"),
        *moved,
        *_unknown_pool(service),
        *_fallback_used(service, fallback),
    )
    return Outcome(Plan(actions))


def is_outside_pools(service: Object, config: Config) -> bool:
    """Return whether only a Service's ``managedFields`` can show who assigned its addresses."""
    addresses = addresses_of(service)
    is_marked = FROM_POOL in annotations_of(service)
    return bool(addresses) and not is_marked and not _pool_name(config, addresses)


def _has_assigned(service: Object) -> bool:
    """Return whether this controller was the last to write a Service's addresses."""
    if not (entries := service["metadata"].get("managedFields")):
        return labels_of(service).get("app.kubernetes.io/name") in _OWN_APPLICATIONS
    return any(
        entry.get("manager") == MANAGER
        and dig(entry, "fieldsV1", "f:status", "f:loadBalancer", "f:ingress") is not None
        for entry in entries
    )


def _keep(
    service: Object, addresses: Sequence[str], pool: str, fallback: str
) -> tuple[Patch | Emit, ...]:
    """Update the annotations of a Service whose addresses stay."""
    if not _changed_annotations(service, pool, fallback):
        return ()
    return (_patch(service, addresses, pool, fallback), *_fallback_used(service, fallback))


def _plan_failure(
    allocator: Allocator, current: tuple[str, ...], problem: str, reported: str
) -> Outcome:
    service = allocator.service
    actions: list[Patch | Emit] = []
    if cleared := _cleared(allocator, current):
        actions += (_patch(service, (), ""), *cleared)
    elif _pool_name(allocator.config, current) == DEFAULT_POOL:
        actions += _keep(service, current, DEFAULT_POOL, problem if allocator.has_own_pools else "")
    if problem != reported and allocator.has_own_pools:
        text = f'Failed to allocate IP for "{namespace_of(service)}/{name_of(service)}": {problem}'
        actions.append(_event(service, "Warning", "AllocationFailed", text))
    elif problem != reported:
        text = f"Error syncing load balancer: failed to ensure load balancer: {problem}"
        actions.append(_event(service, "Warning", FAILED, text))
    return Outcome(Plan(tuple(actions), AGAIN_S), problem)


def _cleared(allocator: Allocator, current: tuple[str, ...]) -> tuple[Emit, ...]:
    """Return the event for addresses that the Service may no longer have."""
    if not current or not (problem := allocator.problem(current)):
        return ()
    shown = ",".join(current)
    text = f"current IP {shown} not allowed by config, will attempt for new IP assignment"
    return (_event(allocator.service, "Normal", "ClearAssignment", f"{text}: {problem}"),)


def _moved(service: Object, addresses: Sequence[str], *, is_requested: bool) -> tuple[Emit, ...]:
    """Return the event for a Service that loses an address to which clients may connect."""
    before = addresses_of(service)
    if {*before} <= {*addresses}:
        return ()
    text = f"External address changed from {','.join(before)} to {','.join(addresses)}"
    return (_event(service, "Normal" if is_requested else "Warning", "AddressChanged", text),)


def _fallback_used(service: Object, reason: str) -> tuple[Emit, ...]:
    text = f"Using the cluster file's {DEFAULT_POOL}; MetalLB would leave this Service pending"
    return (_event(service, "Warning", "FallbackPoolUsed", f"{text}: {reason}"),) if reason else ()


def _unknown_pool(service: Object) -> tuple[Emit, ...]:
    if (name := annotation(service, "address-pool")) in ("", DEFAULT_POOL):
        return ()
    text = f'there is no IPAddressPool "{name}"; using the cluster file\'s {DEFAULT_POOL}'
    return (_event(service, "Warning", "UnknownAddressPool", text),)


def plan_counters(obj: Object, config: Config, addresses: Iterable[str]) -> Plan:
    """Update the status of an IPAddressPool; ``addresses`` are those of all Services."""
    pool = next((each for each in config.pools if each.name == name_of(obj)), None)
    if pool is None:
        return Plan()
    ips = {ip for ip in map(address_or_none, addresses) if ip is not None}
    status = {}
    for version in (4, 6):
        assigned = sum(ip_version(ip) == version and config.pool_of(ip) is pool for ip in ips)
        status[f"assignedIPv{version}"] = assigned
        status[f"availableIPv{version}"] = min(size_of(pool, version) - assigned, MAX_COUNT)
    if obj.get("status") == status:
        return Plan()
    return Plan((Patch(POOLS, namespace_of(obj), pool.name, {"status": status}, "status"),))


def _pool_name(config: Config, addresses: Sequence[str]) -> str:
    ip = address_or_none(addresses[0]) if addresses else None
    pool = None if ip is None else config.pool_of(ip)
    return "" if pool is None else pool.name


def _event(service: Object, type_: str, reason: str, message: str) -> Emit:
    return Emit(object_reference(service, SERVICES), type_, reason, message)


def _changed_annotations(service: Object, pool: str, fallback: str) -> dict[str, str | None]:
    wanted = {FROM_POOL: "" if pool == DEFAULT_POOL else pool, FALLBACK_REASON: fallback}
    found = annotations_of(service)
    return {key: value or None for key, value in wanted.items() if value != found.get(key, "")}


def _patch(service: Object, addresses: Sequence[str], pool: str, fallback: str = "") -> Patch:
    metadata: Object = {"resourceVersion": service["metadata"]["resourceVersion"]}
    if annotations := _changed_annotations(service, pool, fallback):
        metadata["annotations"] = annotations
    ingress = [{"ip": each, "ipMode": "VIP"} for each in addresses] or None
    body = {"metadata": metadata, "status": {"loadBalancer": {"ingress": ingress}}}
    return Patch.of(SERVICES, service, body, "status")
