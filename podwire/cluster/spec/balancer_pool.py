"""The addresses for Services of type LoadBalancer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.ip_families import PREFIXES_PATTERN, read_ranges
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.cluster.spec.fabric.layout import Layout
    from podwire.emulator.spec.fields import Fields

# Without a pool in the file it is the end of a node network that has four times as many addresses.
DEFAULT_LENGTH: Final = 25
# The same for the subnet of a link or rack, which is usually a /24.
LINK_LENGTH: Final = 27
# The default for BGP, which is on no link (RFC 5737, RFC 3849).
ROUTED_POOL: Final = Prefix.parse("198.51.100.0/24")
ROUTED_POOL6: Final = "2001:db8:100::/112"
# On a link, the IPv6 default is NETWORK::ff:0/112, where no machine's default address is.
OFFSET6: Final = 0xFF << 16
LENGTH6: Final = 112
MODES: Final = ("l2", "bgp")
# The value that disables the pool.
NONE: Final = "none"


def read_pool(
    fields: Fields,
    subnets: Sequence[Prefix],
    machines: Collection[int],
    layout: Layout | None,
    *,
    by_default: bool,
) -> tuple[str, Prefix | None, Prefix | None]:
    """Read the mode, the IPv4 pool and the IPv6 pool.

    ``subnets`` are the nodes', or the first node's, in the families of Services.  ``machines`` are
    the addresses of all machines.
    """
    has_racks = layout is not None and bool(layout.racks)
    mode = fields.choice("loadBalancerMode", "bgp" if has_racks else "l2", MODES)
    if mode == "bgp" and not (layout and (has_racks or layout.routers)):
        raise UsageError("loadBalancerMode: bgp needs a router; set racks or routers, or use l2")
    is_off = fields.text("loadBalancerPool", "") == NONE
    families = [subnet.version for subnet in subnets]
    pools = {} if is_off else read_ranges(fields, "loadBalancerPool", "", families)
    fields.declare("loadBalancerPool", pattern=f"{NONE}|{PREFIXES_PATTERN}")
    for pool in pools.values():
        if taken := [Prefix.single(ip) for ip in machines if ip in pool]:
            raise UsageError(
                f"loadBalancerPool: {pool} contains {taken[0]}, the address of a machine"
            )
    for subnet in subnets if by_default and not is_off else ():
        default = _default(subnet, mode, DEFAULT_LENGTH if layout is None else LINK_LENGTH)
        if default is not None and not any(ip in default for ip in machines):
            pools.setdefault(subnet.version, default)
    return mode, pools.get(4), pools.get(6)


def _default(subnet: Prefix, mode: str, length: int) -> Prefix | None:
    """Return the default pool of a subnet; None if the subnet is too small for it."""
    if mode == "bgp":
        return ROUTED_POOL if subnet.version == 4 else Prefix.parse_any(ROUTED_POOL6)
    if subnet.version == 6:
        return Prefix(subnet.network + OFFSET6, LENGTH6) if subnet.size > OFFSET6 else None
    return Prefix.of(subnet.broadcast, length) if subnet.length <= length - 2 else None
