"""Reads ``nodes`` for a routed network, in which links decide their addresses."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.cluster.spec.fabric.interfaces import wire
from podwire.cluster.spec.fabric.ipv6 import check_layout, with_ipv6
from podwire.cluster.spec.fabric.racks import place
from podwire.cluster.spec.ip_families import NodeSegment
from podwire.cluster.spec.node_spec import node_entries, node_entry, read_nodes
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.cluster.spec.fabric.interfaces import Wired
    from podwire.cluster.spec.fabric.layout import Layout
    from podwire.cluster.spec.node_spec import NodeSpec
    from podwire.cluster.spec.zones import Zones


class FabricContext(NamedTuple):
    """The other fields of the file; ``management`` is its ``nodeNetwork``."""

    management: NodeSegment
    zones: Zones
    clients: int
    # The address ranges that links must not overlap, with their fields.
    ranges: Sequence[tuple[str, Prefix]]


def routed_machines(
    layout: Layout, site: FabricContext, asked: object, changed: Sequence[Mapping[str, Any]]
) -> Wired:
    """Connect the ``asked`` nodes of the file, or the ``changed`` ones that have replaced them."""
    wired = _wired(layout, site, node_entries(asked), has_counts=True)
    if not changed:
        return wired
    names = [node.name for node in wired.nodes]
    return _wired(layout, site, changed, has_counts=False, removed=names)


def add_node(
    layout: Layout, site: FabricContext, nodes: Sequence[NodeSpec], entry: Mapping[str, Any]
) -> NodeSpec:
    """Return one more node, by default in the rack with the fewest; raises UsageError."""
    if not layout.racks:
        raise UsageError(
            "a new node would have no link; add it to nodes and links in the cluster file"
        )
    if "rack" not in entry and "ip" not in entry:
        sizes = Counter(node.rack for node in nodes)
        entry = {**entry, "rack": min((rack.name for rack in layout.racks), key=sizes.__getitem__)}
    linked = [end for each in layout.wires for end in each.ends]
    entries = [*map(node_entry, nodes), entry]
    return _wired(layout, site, entries, has_counts=False, removed=linked).nodes[-1]


def _wired(
    layout: Layout,
    site: FabricContext,
    entries: Sequence[Any],
    *,
    has_counts: bool,
    removed: Collection[str] = (),
) -> Wired:
    management = site.management
    if management.cidr6 is not None:
        check_layout(layout)
        _reject_ipv6_addresses(entries)
    if layout.racks:
        entries = place(entries, layout.racks, has_counts=has_counts)
    # Links replace the default addresses; a length of 0 shows that the file gives none.
    nodes = read_nodes([*entries], NodeSegment(Prefix.of(0, 0), management.gateway), site.zones)
    given = [entry if isinstance(entry, dict) else {} for entry in entries]
    pinned: dict[str, int] = {}
    names: dict[str, int] = {}
    for at, node in enumerate(nodes):
        if (first := names.setdefault(node.name, at)) != at:
            raise UsageError(
                f"nodes[{at}].name: {node.name!r} is already the name of nodes[{first}]"
            )
        if node.rack and not layout.racks:
            raise UsageError(f"nodes[{at}].rack: the cluster has no racks; set racks")
        if given[at].get("ip") is not None:
            pinned[node.name] = node.ip
    wired = wire(
        layout,
        nodes,
        pinned,
        clients=site.clients,
        ranges=site.ranges,
        gateway=management.gateway,
        removed=removed,
    )
    pairs = enumerate(zip(nodes, wired.nodes, strict=True))
    checked = (_checked(f"nodes[{at}]", given[at], *pair, wired.routers) for at, pair in pairs)
    wired = wired._replace(nodes=tuple(checked))
    return wired if management.cidr6 is None else with_ipv6(wired, management, site.ranges)


def _reject_ipv6_addresses(entries: Sequence[Any]) -> None:
    for at, entry in enumerate(entries):
        for field in ("ip", "gateway"):
            if isinstance(entry, dict) and ":" in str(entry.get(field)):
                raise UsageError(
                    f"nodes[{at}].{field}: with racks or links, IPv6 addresses follow from the "
                    "IPv4 ones; give only the IPv4 address"
                )


def _checked(
    where: str,
    entry: Mapping[str, Any],
    read: NodeSpec,
    node: NodeSpec,
    routers: Sequence[NodeSpec],
) -> NodeSpec:
    """Apply the prefix length and the gateway that the file gives to a connected node."""
    if read.network.length not in (0, node.network.length):
        raise UsageError(f"{where}.ip: the node's first link is {node.network}; remove the length")
    if entry.get("gateway") is None or read.gateway == node.gateway:
        return node
    is_router = any(read.gateway in router.addresses for router in routers)
    if not (is_router and read.gateway in node.network):
        raise UsageError(
            f"{where}.gateway: {format_ip(read.gateway)} is not a router on the node's first link, "
            f"{node.network}"
        )
    return replace(node, gateway=read.gateway)
