"""The addresses for Services of type LoadBalancer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.fields import PREFIX_PATTERN
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.emulator.cluster.spec.fabric.layout import Layout
    from podwire.emulator.cluster.spec.fields import Fields

# Without a pool in the file it is the end of a node network that has four times as many addresses.
DEFAULT_LENGTH: Final = 25
# The same for the subnet of a link or rack, which is usually a /24.
LINK_LENGTH: Final = 27
# The default for BGP, which is on no link (RFC 5737).
ROUTED_POOL: Final = Prefix.parse("198.51.100.0/24")
MODES: Final = ("l2", "bgp")
# The value that disables the pool.
NONE: Final = "none"


def read_pool(
    fields: Fields,
    subnet: Prefix,
    machines: Collection[int],
    layout: Layout | None,
    *,
    by_default: bool,
) -> tuple[str, Prefix | None]:
    """Read the mode and the pool.

    ``subnet`` is the nodes', or the first node's; ``machines`` are the addresses of all machines.
    """
    has_racks = layout is not None and bool(layout.racks)
    mode = fields.choice("loadBalancerMode", "bgp" if has_racks else "l2", MODES)
    if mode == "bgp" and not (layout and (has_racks or layout.routers)):
        raise UsageError("loadBalancerMode: bgp needs a router; set racks or routers, or use l2")
    fields.declare("loadBalancerPool", pattern=f"{NONE}|{PREFIX_PATTERN}")
    if fields.text("loadBalancerPool", "") == NONE:
        return mode, None
    length = DEFAULT_LENGTH if layout is None else LINK_LENGTH
    default = ROUTED_POOL if mode == "bgp" else Prefix.of(subnet.broadcast, length)
    if "loadBalancerPool" not in fields:
        is_free = by_default and (mode == "bgp" or subnet.length <= length - 2)
        return mode, default if is_free and not any(ip in default for ip in machines) else None
    pool = fields.prefix("loadBalancerPool", str(default))
    if taken := [ip for ip in machines if ip in pool]:
        raise UsageError(
            f"loadBalancerPool: {pool} contains {Prefix(taken[0], 32)}, the address of a machine"
        )
    return mode, pool
