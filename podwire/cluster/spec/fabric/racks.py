"""Places nodes in racks, and expands racks into routers and links."""

from __future__ import annotations

import itertools
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.spec.fabric.layout import (
    FIRST_CLIENT,
    FIRST_NODE,
    MAX_NODES_PER_RACK,
    Router,
    Wire,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.spec.fields import Fields

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.cluster.spec.fabric.layout import Layout
    from podwire.cluster.spec.node_spec import NodeSpec
    from podwire.emulator.spec.rack import Rack

# Each is followed by one /24 per rack or spine.
RACK_SUBNETS: Final = (parse_ip("172.20.0.0"), parse_ip("172.21.0.0"))
LOOPBACKS: Final = parse_ip("172.22.0.0")
UPLINKS: Final = parse_ip("172.23.0.0")
CLIENT_SUBNET: Final = Prefix.parse("203.0.113.0/24")
FIRST_RACK_AS: Final = 65000
FIRST_SPINE_AS: Final = 64600
BORDER_AS: Final = 64700
BORDER: Final = "border"


def subnet_of(rack: Rack, first: int = RACK_SUBNETS[0]) -> Prefix:
    """Return a rack's /24 in the range that starts at ``first``."""
    return Prefix.of(first + (rack.number << 8), 24)


def place(items: Sequence[Any], racks: Sequence[Rack], *, has_counts: bool = True) -> list[Any]:
    """Return the entries of ``nodes``, each with its ``rack`` and ``zone``.

    Nodes go to the racks in turn.  Without ``has_counts``, ``racks[].nodes`` no longer applies.
    """
    entries = [{"name": item} if isinstance(item, str) else item for item in items]
    choices = [_choices(Fields(each, f"nodes[{at}]"), racks) for at, each in enumerate(entries)]
    counted = {rack: rack.nodes for rack in racks if rack.nodes is not None and has_counts}
    spare = len(entries) - sum(counted.values())
    if spare < 0 or (spare and len(counted) == len(racks)):
        raise UsageError(
            f"nodes: the cluster has {len(entries)}, but racks[].nodes add up to "
            f"{sum(counted.values())}; change one of them"
        )
    sizes: Counter[Rack] = Counter()
    chosen: dict[int, Rack] = {}
    # Nodes with fewer choices come first, so that the others cannot take their places.
    for at in sorted(range(len(entries)), key=lambda at: len(choices[at])):
        has_room = (
            rack
            for rack in sorted(choices[at], key=lambda rack: (rack.number - at) % len(racks))
            if sizes[rack] < counted.get(rack, MAX_NODES_PER_RACK) and (spare or rack in counted)
        )
        if (rack := next(has_room, None)) is None:
            raise UsageError(_no_room(at, choices[at], bool(counted)))
        chosen[at] = rack
        sizes[rack] += 1
        spare -= rack not in counted
    return [
        {**(entry or {}), "rack": chosen[at].name, "zone": chosen[at].zone or None}
        for at, entry in enumerate(entries)
    ]


def _no_room(at: int, choices: Sequence[Rack], has_counts: bool) -> str:
    which = f"{choices[0].name} has no" if len(choices) == 1 else "no rack has"
    advice = "change racks[].nodes" if has_counts else f"a rack holds {MAX_NODES_PER_RACK} nodes"
    return f"nodes[{at}]: {which} room for this node; {advice}"


def _choices(fields: Fields, racks: Sequence[Rack]) -> Sequence[Rack]:
    """Return the racks that match a node's ``rack``, ``zone`` and ``ip``."""
    found = racks
    if "rack" in fields:
        name = fields.choice("rack", "", tuple(rack.name for rack in racks))
        found = [rack for rack in racks if rack.name == name]
    if "zone" in fields:
        zone = fields.text("zone", "")
        if not (inside := [rack for rack in found if rack.zone == zone]):
            which = f"{found[0].name} is not" if "rack" in fields else "no rack is"
            raise UsageError(f"{fields.path('zone')}: {which} in {zone!r}; set racks[].zone")
        found = inside
    if "ip" in fields:
        ip, _ = fields.interface("ip", 0, 24)
        if not (inside := [rack for rack in found if ip in subnet_of(rack)]):
            raise UsageError(
                f"{fields.path('ip')}: {format_ip(ip)} is not in the subnet of a rack that the "
                f"node can be in, such as {subnet_of(found[0])}"
            )
        found = inside
    return found


def expand(
    layout: Layout, nodes: Sequence[NodeSpec], pinned: Mapping[str, int], clients: Sequence[str]
) -> tuple[list[Router], list[Wire]]:
    """Return the routers and links of the racks; ``pinned`` are the nodes' given addresses."""
    leaves: list[Router] = []
    wires: list[Wire] = []
    for rack in layout.racks:
        names = [node.name for node in nodes if node.rack == rack.name]
        where = f"racks[{rack.number}]"
        hosts = _host_numbers(names, pinned)
        for suffix, first in zip(("", "b"), RACK_SUBNETS[: rack.routers], strict=False):
            name = f"tor-{rack.name.removeprefix('rack-')}{suffix}"
            asn, subnet = FIRST_RACK_AS + rack.number, subnet_of(rack, first)
            leaves.append(Router(name, asn, where, True, "tor", rack.name, rack.zone))
            addresses = tuple(subnet.network + host for host in (1, *hosts))
            wires.append(Wire(rack.name + suffix, (name, *names), where, subnet, addresses))
    if clients:
        leaves.append(Router(BORDER, BORDER_AS, "clients", role="border"))
        hosts = [1, *range(FIRST_CLIENT, FIRST_CLIENT + len(clients))]
        addresses = tuple(CLIENT_SUBNET.network + host for host in hosts)
        wires.append(Wire("clients", (BORDER, *clients), "clients", CLIENT_SUBNET, addresses))
    zones = [*dict.fromkeys(rack.zone for rack in layout.racks)]
    spines: list[Router] = []
    for asn, zone in enumerate(zones, FIRST_SPINE_AS):
        for _ in range(layout.spines):
            spines.append(Router(f"spine-{len(spines)}", asn, "spines", role="spine", zone=zone))
    return [*leaves, *spines], [*wires, *_uplinks(spines, leaves), *_between_zones(spines, layout)]


def _host_numbers(names: Sequence[str], pinned: Mapping[str, int]) -> list[int]:
    """Return the last byte of each node's address in its rack."""
    given = {name: pinned[name] & 0xFF for name in names if name in pinned}
    free = (host for host in itertools.count(FIRST_NODE) if host not in given.values())
    assigned = {name: next(free) for name in names if name not in given}
    hosts = given | assigned
    return [hosts[name] for name in names]


def _uplinks(spines: Sequence[Router], leaves: Sequence[Router]) -> Iterator[Wire]:
    for (row, spine), (column, leaf) in itertools.product(enumerate(spines), enumerate(leaves)):
        if leaf.role == "border" or leaf.zone == spine.zone:
            first = UPLINKS + (row << 8) + 2 * column
            ends, prefix = (spine.name, leaf.name), Prefix.of(first, 31)
            yield Wire("_".join(ends), ends, "racks", prefix, (first, first + 1))


def _between_zones(spines: Sequence[Router], layout: Layout) -> Iterator[Wire]:
    for column in range(layout.spines):
        for one, other in itertools.combinations(spines[column :: layout.spines], 2):
            ends = (one.name, other.name)
            yield Wire("_".join(ends), ends, "zones", delay_s=layout.zone_delay_s)
