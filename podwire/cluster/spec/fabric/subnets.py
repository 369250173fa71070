"""Assigns a subnet to each link, and an address to each of its ends."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.fabric.layout import FIRST_NODE
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.cluster.spec.fabric.layout import Wire

LINK_SUBNETS: Final = Prefix.parse("172.24.0.0/16")
# Hosts cannot use these as unicast addresses.
_RESERVED: Final = tuple(
    map(Prefix.parse, ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3"))
)


def with_subnets(
    wires: Sequence[Wire], routers: Collection[str], ranges: Sequence[tuple[str, Prefix]]
) -> list[Wire]:
    """Give each link without a subnet a /31 if it joins two routers, otherwise a /24.

    ``ranges`` are the cluster's other ranges with their fields; no subnet may overlap them.
    """
    taken = [*ranges]
    for wire in wires:
        if wire.prefix is not None:
            _check_subnet(wire, wire.prefix, taken)
            taken.append((f"the subnet of {wire.where},", wire.prefix))
    used = [prefix for _, prefix in taken if prefix.overlaps(LINK_SUBNETS)]
    subnets = (each for each in _split(LINK_SUBNETS, 24) if not any(map(each.overlaps, used)))
    # Both are lazy: a /24 is divided into pairs only when the previous one is used up.
    pairs = itertools.chain.from_iterable(_split(subnet, 31) for subnet in subnets)
    found = []
    for wire in wires:
        is_pair = len(wire.ends) == 2 and all(end in routers for end in wire.ends)
        prefix = wire.prefix or next(pairs if is_pair else subnets, None)
        if prefix is None:
            raise UsageError(f"{wire.where}: {LINK_SUBNETS} has no free subnet; set links[].cidr")
        found.append(wire._replace(prefix=prefix))
    return found


def _split(prefix: Prefix, length: int) -> Iterator[Prefix]:
    for first in range(prefix.network, prefix.broadcast, 1 << (32 - length)):
        yield Prefix.of(first, length)


def _check_subnet(wire: Wire, prefix: Prefix, taken: Sequence[tuple[str, Prefix]]) -> None:
    what = (
        f"{wire.where}: the subnet {prefix}" if wire.addresses else f"{wire.where}.cidr: {prefix}"
    )
    for name, other in (*taken, *(("the reserved range", each) for each in _RESERVED)):
        if prefix.overlaps(other):
            raise UsageError(f"{what} overlaps {name} {other}")


def hosts_of(prefix: Prefix) -> range:
    """Return the addresses that interfaces can have; both of a /31 (RFC 3021)."""
    edge = prefix.length < 31
    return range(prefix.network + edge, prefix.broadcast + 1 - edge)


def with_addresses(wire: Wire, routers: Collection[str], pinned: Mapping[str, int]) -> Wire:
    """Number a link's routers from its first address, and the others from .11 if there is room.

    ``pinned`` are the addresses that the file gives to some of its ends.
    """
    if wire.addresses:
        return wire
    assert wire.prefix is not None
    hosts = hosts_of(wire.prefix)
    if len(wire.ends) > len(hosts):
        raise UsageError(
            f"{wire.where}: {wire.prefix} is too small for {len(wire.ends)} machines; set cidr to "
            "a shorter prefix"
        )
    for name, ip in pinned.items():
        if ip not in hosts:
            raise UsageError(
                f"{wire.where}: the address {format_ip(ip)} of {name} is not a host address of "
                f"{wire.prefix}; set the link's cidr, or remove the node's ip"
            )
    given, taken = dict(pinned), set(pinned.values())

    def free(skipped: int) -> Iterator[int]:
        return (ip for ip in itertools.chain(hosts[skipped:], hosts[:skipped]) if ip not in taken)

    has_room = len(hosts) >= len(wire.ends) + FIRST_NODE
    for is_router, supply in ((True, free(0)), (False, free(FIRST_NODE - 1 if has_room else 0))):
        for name in wire.ends:
            if name not in given and (name in routers) == is_router:
                given[name] = next(supply)
                taken.add(given[name])
    return wire._replace(addresses=tuple(given[name] for name in wire.ends))
