"""Adds IPv6 to a routed network: each subnet and address follows from the IPv4 one.

172.20.1.11/24 has fd00:172:20:1::11/64.  A smaller subnet keeps its size, so the ends of the link
172.23.0.4/31 are in fd00:172:23::4/127.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.ip_families import as_groups
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import V6, Prefix, pack_ip
from podwire.emulator.net.topology import Address

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.spec.fabric.interfaces import Wired
    from podwire.cluster.spec.fabric.layout import Layout
    from podwire.cluster.spec.ip_families import NodeSegment
    from podwire.cluster.spec.node_spec import NodeSpec

_FIRST: Final = V6 | 0xFD00 << 112
MIN_MTU: Final = 1280


def on_link(address: Address) -> Address:
    """Return the IPv6 address of the interface with an IPv4 address."""
    network = _FIRST | as_groups(pack_ip(address.subnet.network)[:3]) << 64
    if address.length > 24:
        return Address(network | address.ip & 0xFF, address.length + 96)
    return Address(network | as_groups(pack_ip(address.ip)[address.length // 8 :]), 64)


def check_layout(layout: Layout) -> None:
    """Raise UsageError for racks and links that cannot have IPv6."""
    for rack in layout.racks:
        if rack.routers > 1:
            raise UsageError(
                f"racks[{rack.number}].routers: IPv6 with two routers is not emulated; use one "
                "router, or the ipFamily ipv4"
            )
    for wire in layout.wires:
        if wire.mtu < MIN_MTU:
            raise UsageError(f"{wire.where}.mtu: IPv6 needs at least {MIN_MTU}, got {wire.mtu}")


def with_ipv6(wired: Wired, management: NodeSegment, ranges: Sequence[tuple[str, Prefix]]) -> Wired:
    """Raise UsageError if a subnet overlaps one of ``ranges``, which have their fields."""
    segments = []
    for segment in wired.fabric.segments:
        subnet = on_link(Address(*segment.prefixes[0])).subnet
        for field, other in ranges:
            if subnet.overlaps(other):
                raise UsageError(f"{field}: {other} overlaps {subnet}, the link {segment.name}")
        segments.append(replace(segment, prefixes=(*segment.prefixes, subnet)))
    return wired._replace(
        nodes=tuple(machine_with_ipv6(each, management) for each in wired.nodes),
        clients=tuple(machine_with_ipv6(each, management) for each in wired.clients),
        routers=tuple(machine_with_ipv6(each, management) for each in wired.routers),
        fabric=wired.fabric._replace(segments=tuple(segments)),
    )


def machine_with_ipv6(machine: NodeSpec, management: NodeSegment) -> NodeSpec:
    """Give each interface an IPv6 address, and the machine the same default router."""
    interfaces = tuple(
        replace(nic, addresses=(nic.addresses[0], on_link(nic.addresses[0])))
        for nic in machine.interfaces
    )
    first = interfaces[0].addresses[1]
    gateway = 0 if machine.is_router else management.gateway6
    if machine.gateway != management.gateway:
        gateway = on_link(Address(machine.gateway, machine.network.length)).ip
    return replace(
        machine, interfaces=interfaces, ip6=first.ip, network6=first.subnet, gateway6=gateway
    )
