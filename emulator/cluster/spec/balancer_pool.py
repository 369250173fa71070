"""The addresses for Services of type LoadBalancer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.fields import PREFIX_PATTERN
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.emulator.cluster.spec.fields import Fields

# Without a pool in the file it is the end of a node network that has four times as many addresses.
DEFAULT_LENGTH: Final = 25
# The value that disables the pool.
NONE: Final = "none"


def read_pool(
    fields: Fields, node_network: Prefix, machines: Collection[int], *, by_default: bool
) -> Prefix | None:
    """Read the pool and the mode; ``machines`` are the addresses that machines have."""
    if fields.text("loadBalancerMode", "l2") == "bgp":
        raise UsageError(
            "loadBalancerMode: bgp is not emulated; use l2, or advertise the pool with Calico's "
            "serviceLoadBalancerIPs"
        )
    fields.choice("loadBalancerMode", "l2", ("l2",))
    fields.declare("loadBalancerPool", pattern=f"{NONE}|{PREFIX_PATTERN}")
    if fields.text("loadBalancerPool", "") == NONE:
        return None
    default = Prefix.of(node_network.broadcast, DEFAULT_LENGTH)
    if "loadBalancerPool" not in fields:
        is_free = by_default and node_network.length <= DEFAULT_LENGTH - 2
        return default if is_free and not any(ip in default for ip in machines) else None
    pool = fields.prefix("loadBalancerPool", str(default))
    if taken := [ip for ip in machines if ip in pool]:
        raise UsageError(
            f"loadBalancerPool: {pool} contains {Prefix(taken[0], 32)}, the address of a machine"
        )
    return pool
