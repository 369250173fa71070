"""Connects machines by the links of a layout, which gives them interfaces and gateways."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.spec.fabric import racks
from podwire.cluster.spec.fabric.layout import (
    MAX_INTERFACES,
    MAX_LINKS,
    MAX_ROUTERS,
    RACK_LABEL,
    Fabric,
)
from podwire.cluster.spec.fabric.subnets import hosts_of, with_addresses, with_subnets
from podwire.cluster.spec.names import ROLES
from podwire.cluster.spec.node_spec import NodeSpec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.topology import Address, Interface, Segment, mac_of
from podwire.emulator.spec.fields import suggestion

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.cluster.spec.fabric.layout import Layout, Router, Wire
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.spec.rack import Rack

# Other machines of the topology have these names.
RESERVED_NAMES: Final = ("gateway", "laptop")


class Wired(NamedTuple):
    """The machines of a routed network."""

    nodes: tuple[NodeSpec, ...]
    clients: tuple[NodeSpec, ...]
    routers: tuple[NodeSpec, ...]
    fabric: Fabric


def wire(
    layout: Layout,
    nodes: Sequence[NodeSpec],
    pinned: Mapping[str, int],
    *,
    clients: int,
    ranges: Sequence[tuple[str, Prefix]],
    gateway: int,
    removed: Collection[str] = (),
) -> Wired:
    """Raise UsageError, with the field's path, for a layout that cannot be built.

    ``pinned`` are the nodes' given addresses, and ``ranges`` the cluster's other ranges with their
    fields.  A machine whose first link has no router uses the management network's ``gateway``.
    Links may name the ``removed`` nodes, whose addresses stay unused.
    """
    client_names = [f"client-{at}" for at in range(clients)]
    routers, wires = racks.expand(layout, nodes, pinned, client_names) if layout.racks else ([], [])
    by_name = _with_own_routers(routers, layout)
    hosts = {node.name: f"nodes[{at}]" for at, node in enumerate(nodes)}
    hosts |= dict.fromkeys(client_names, "clients")
    wires = _with_clients([*wires, *layout.wires], nodes, client_names)
    _check_names(by_name, hosts, wires, removed)
    # Commands take the names of racks where they take those of machines.
    for rack in layout.racks:
        if rack.name in {*hosts, *by_name, *RESERVED_NAMES, *ROLES}:
            raise UsageError(
                f"racks[{rack.number}].name: {rack.name!r} is also the name of a machine; "
                "rename one of them"
            )
    attached = _attached(
        with_subnets(wires, by_name, _with_loopbacks(layout, ranges)), by_name, pinned
    )
    rack_of = {rack.name: rack for rack in layout.racks}

    def connected(machine: NodeSpec, where: str) -> NodeSpec:
        found = _connected(machine, attached[machine.name], by_name, gateway)
        return _in_rack(found, rack_of[found.rack], by_name, where) if found.rack else found

    bare = NodeSpec("", 0, ranges[0][1], gateway, has_kubelet=False)
    segments = {each.name: _segment(each) for links in attached.values() for each in links}
    return Wired(
        tuple(connected(node, hosts[node.name]) for node in nodes),
        tuple(connected(replace(bare, name=n, is_client=True), "clients") for n in client_names),
        tuple(_router(bare, each, attached[each.name]) for each in by_name.values()),
        Fabric(layout, tuple(segments[each.name] for each in wires)),
    )


def _with_own_routers(of_racks: Sequence[Router], layout: Layout) -> dict[str, Router]:
    """Add the entries of ``routers``; one that names a router of the racks changes it."""
    found: dict[str, Router] = {}
    for router in of_racks:
        if (other := found.setdefault(router.name, router)) is not router:
            raise UsageError(f"{router.where}.name: {other.where} also has a router {router.name}")
    listed: dict[str, str] = {}
    for router in layout.routers:
        if (first := listed.setdefault(router.name, router.where)) != router.where:
            raise UsageError(f"{router.where}.name: {router.name!r} is already the name of {first}")
        known = found.get(router.name, router)
        asn = router.asn if router.name in layout.numbered else known.asn
        found[router.name] = known._replace(asn=asn, speaks_bgp=router.speaks_bgp)
    if len(found) > MAX_ROUTERS:
        raise UsageError(
            f"{'racks' if layout.racks else 'routers'}: at most {MAX_ROUTERS} routers are "
            f"supported, including spines, got {len(found)}"
        )
    return found


def _with_clients(wires: list[Wire], nodes: Sequence[NodeSpec], names: Sequence[str]) -> list[Wire]:
    """Put the clients without a link on the first link of the first node."""
    linked = {end for each in wires for end in each.ends}
    missing = [name for name in names if name not in linked]
    for at, each in enumerate(wires):
        if missing and nodes[0].name in each.ends:
            return [*wires[:at], each._replace(ends=(*each.ends, *missing)), *wires[at + 1 :]]
    return wires


def _check_names(
    routers: Mapping[str, Router],
    hosts: Mapping[str, str],
    wires: Sequence[Wire],
    removed: Collection[str],
) -> None:
    for name, router in routers.items():
        if name in hosts or name in RESERVED_NAMES:
            where = hosts[name] if router.role else router.where
            raise UsageError(f"{where}.name: {name!r} is already the name of another machine")
    if len(wires) > MAX_LINKS:
        raise UsageError(f"links: at most {MAX_LINKS} are supported, got {len(wires)}")
    counts = dict.fromkeys((*hosts, *routers), 0)
    segments: dict[str, str] = {}
    for each in wires:
        if (other := segments.setdefault(each.name, each.where)) != each.where:
            raise UsageError(f"{other}.name: {each.name!r} is also the name of a link; change it")
        for end in each.ends:
            if end in counts:
                counts[end] += 1
            elif end not in removed:
                raise UsageError(
                    f"{each.where}: unknown machine {end!r}; add it to nodes or routers"
                    + suggestion(end, counts)
                )
    for name, count in counts.items():
        where = hosts.get(name) or routers[name].where
        if not count:
            raise UsageError(f"{where}: {name} has no link; add it to one of links")
        if count > MAX_INTERFACES:
            raise UsageError(
                f"{where}: {name} has {count} links; at most {MAX_INTERFACES} are supported"
            )


def _with_loopbacks(
    layout: Layout, ranges: Sequence[tuple[str, Prefix]]
) -> list[tuple[str, Prefix]]:
    found = [*ranges]
    for rack in (each for each in layout.racks if each.routers > 1):
        subnet = racks.subnet_of(rack, racks.LOOPBACKS)
        for name, other in ranges:
            if subnet.overlaps(other):
                raise UsageError(
                    f"racks[{rack.number}]: the nodes' addresses {subnet} overlap {name} {other}"
                )
        found.append((f"the nodes' addresses of racks[{rack.number}],", subnet))
    return found


def _attached(
    wires: Sequence[Wire], routers: Collection[str], pinned: Mapping[str, int]
) -> dict[str, list[Wire]]:
    """Return each machine's links in order, with addresses."""
    attached: dict[str, list[Wire]] = defaultdict(list)
    for each in wires:
        first = {end: pinned[end] for end in each.ends if end in pinned and end not in attached}
        numbered = with_addresses(each, routers, first)
        assert numbered.prefix is not None
        owners: dict[int, str] = {}
        for end, ip in zip(numbered.ends, numbered.addresses, strict=True):
            if ip not in hosts_of(numbered.prefix) or owners.setdefault(ip, end) != end:
                raise UsageError(
                    f"nodes: the ip {format_ip(ip)} of {end} is already "
                    + (
                        f"that of {owners[ip]}"
                        if ip in owners
                        else f"reserved in {numbered.prefix}"
                    )
                )
            attached[end].append(numbered)
    return attached


def _segment(each: Wire) -> Segment:
    assert each.prefix is not None
    return Segment(each.name, (each.prefix,), each.delay_s, each.jitter_s, each.loss, each.rate)


def _interfaces(name: str, wires: Sequence[Wire]) -> tuple[Interface, ...]:
    found = []
    for at, each in enumerate(wires):
        assert each.prefix is not None
        address = Address(each.addresses[each.ends.index(name)], each.prefix.length)
        found.append(Interface(f"eth{at}", mac_of(address.ip), each.mtu, (address,), each.name))
    return tuple(found)


def _routers_on(each: Wire, routers: Collection[str]) -> list[int]:
    return [ip for end, ip in zip(each.ends, each.addresses, strict=True) if end in routers]


def _connected(
    machine: NodeSpec, wires: Sequence[Wire], routers: Collection[str], gateway: int
) -> NodeSpec:
    interfaces = _interfaces(machine.name, wires)
    address = interfaces[0].addresses[0]
    first = next(iter(_routers_on(wires[0], routers)), gateway)
    return replace(
        machine, ip=address.ip, network=address.subnet, gateway=first, interfaces=interfaces
    )


def _in_rack(node: NodeSpec, rack: Rack, routers: Mapping[str, Router], where: str) -> NodeSpec:
    if node.labels.get(RACK_LABEL, rack.name) != rack.name:
        raise UsageError(
            f"{where}.labels.{RACK_LABEL}: {node.labels[RACK_LABEL]!r} conflicts with the node's "
            f"rack {rack.name!r}; remove the label, and choose the rack with {where}.rack"
        )
    asn = next(each.asn for each in routers.values() if each.rack == rack.name)
    node = replace(node, asn=asn, labels={**node.labels, RACK_LABEL: rack.name})
    if rack.routers == 1:
        return node
    loopback = racks.subnet_of(rack, racks.LOOPBACKS).network + (node.ip & 0xFF)
    second = racks.subnet_of(rack, racks.RACK_SUBNETS[1]).network + 1
    # Only the pod network announces the address on lo.
    return replace(node, loopback=loopback if node.has_kubelet else 0, other_gateways=(second,))


def _router(bare: NodeSpec, router: Router, wires: Sequence[Wire]) -> NodeSpec:
    interfaces = _interfaces(router.name, wires)
    address = interfaces[0].addresses[0]
    return replace(
        bare,
        name=router.name,
        ip=address.ip,
        network=address.subnet,
        interfaces=interfaces,
        is_router=True,
        role=router.role,
        asn=router.asn,
        speaks_bgp=router.speaks_bgp,
        rack=router.rack,
        zone=router.zone,
    )
