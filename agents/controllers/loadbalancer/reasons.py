"""Finds the setting for which no IPAddressPool gives a Service an address; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.counterfactuals import without_fields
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

_KIND: Final = "load-balancer-pending"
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
    """Return the field of a pool or of the Service as a clause; ``machines`` are addresses."""
    pools = [each for each in objects if each["kind"] == POOLS.kind]
    defaults = Defaults.of(settings["pools"], settings["mode"])
    holders: dict[str, list[Object]] = {}
    for other in services:
        for address in addresses_of(other) if key_of(other) != key_of(service) else ():
            holders.setdefault(address, []).append(other)

    def is_assigned(candidate: Object, *others: Object) -> bool:
        if any(candidate["spec"].get(each) != service["spec"].get(each) for each in _FAMILIES):
            return False
        config = read_config(others, defaults)
        allocator = Allocator(
            config,
            candidate,
            namespace_labels,
            lambda ip: holders.get(ip, ()),
            lambda ip: parse_address(ip) in machines,
        )
        try:
            pool = config.pool_of(parse_address(allocator.choose(())[0]))
        except AllocationError:
            return False
        # The cluster file's pool is only a fallback where there are others.
        return pool is not None and (pool.name != DEFAULT_POOL or not pools)

    if service["spec"].get("loadBalancerClass") or is_assigned(service, *pools):
        return None
    changes = without_fields([*pools, {**service, "kind": "Service"}], _KIND)
    found = (why for changed, why in changes if is_assigned(changed[-1], *changed[:-1]))
    # The right range does not follow from the state.
    if not pools and not settings["pools"]:
        return Reason(_KIND, "there is no IPAddressPool", "Create one with free addresses.")
    fallback = Reason(_KIND, listed(map(ranges_of, pools), 2), "") if pools else None
    return next(found, fallback)
