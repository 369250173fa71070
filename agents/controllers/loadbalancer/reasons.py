"""Finds the setting for which no IPAddressPool gives a Service an address; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.counterfactuals import named, subject_of, without_fields
from podwire.emulator.kube.metallb.allocation import AllocationError, Allocator
from podwire.emulator.kube.metallb.kinds import POOLS
from podwire.emulator.kube.metallb.model import DEFAULT_POOL, Defaults
from podwire.emulator.kube.metallb.objects import ranges_of, read_config
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Sequence

    from podwire.emulator.host.control.node_state import BalancerSettings
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.model import Labels

_LIST: Final = ("kubectl", "get", "ipaddresspools", "-A", "-o", "yaml")
# Clients depend on these, so they stay.
_FAMILIES: Final = ("ipFamilies", "ipFamilyPolicy")


def why_unassigned(
    service: Object,
    services: Iterable[Object],
    objects: Sequence[Object],
    settings: BalancerSettings,
    namespace_labels: Labels,
    machines: Container[int],
) -> Reason | None:
    """Return why a Service has no address of a pool; ``machines`` are addresses."""
    pools = [each for each in objects if each["kind"] == POOLS.kind]
    defaults = Defaults.of(settings["pools"], settings["mode"])
    holders: dict[str, list[Object]] = {}
    for other in services:
        for address in addresses_of(other) if key_of(other) != key_of(service) else ():
            holders.setdefault(address, []).append(other)

    def problem(candidate: Object, *others: Object) -> str:
        config = read_config(others, defaults)
        allocator = Allocator(
            config,
            candidate,
            namespace_labels,
            lambda ip: holders.get(ip, ()),
            lambda ip: parse_address(ip) in machines,
        )
        try:
            pool = config.pool_of(parse_address(allocator.choose(addresses_of(candidate))[0]))
        except AllocationError as error:
            return str(error)
        return allocator.fallback_reason() if pool and pool.name == DEFAULT_POOL else ""

    name, subject = named("Service", service), subject_of("Service", service)
    kind, cause = "load-balancer-pending", f"The load balancer address of {name} is pending"
    if other := service["spec"].get("loadBalancerClass"):
        cause += f": no controller has served its loadBalancerClass {other}."
        return Reason(kind, cause, "Recreate it without loadBalancerClass.", subject=subject)
    if not (why := problem(service, *pools)):
        return None
    if addresses_of(service):
        kind = "load-balancer-fallback"
        cause = f"{name} uses the cluster file's {DEFAULT_POOL}; MetalLB would leave it pending"
    fixes = (
        reason
        for (*others, changed), reason in without_fields(
            [*pools, {**service, "kind": "Service"}], kind
        )
        if all(changed["spec"].get(each) == service["spec"].get(each) for each in _FAMILIES)
        and all(each["spec"].get("addresses") for each in others)
        and not problem(changed, *others)
    )
    # Otherwise the right range does not follow from the state.
    look = Reason(
        kind, listed(map(ranges_of, pools), 2), "Compare the Service with the pools", [_LIST]
    )
    if not pools:
        remedy = f"Create one, or request a free address of the cluster file's {DEFAULT_POOL}."
        look = Reason(kind, "there is no IPAddressPool", remedy)
    found = next(fixes, look)
    return found._replace(cause=f"{cause}: {why}; {found.cause}.", subject=subject)
