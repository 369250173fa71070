"""The nodes' initial member records, which every node derives from the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.streams import MemberRecord, MemberState
from podwire.agents.gossip.core.subnets import SubnetPlan
from podwire.agents.gossip.core.tags import NodeTags
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.gossip.settings import GossipNetworkSettings
    from podwire.agents.node.underlay_map import UnderlayEntry
    from podwire.emulator.net.addr import Prefix


def tags_of(
    node: UnderlayEntry, network: GossipNetworkSettings, subnets: tuple[Prefix, ...]
) -> NodeTags:
    """Return the tags of a node that has these subnets."""
    subnet6 = network.subnet6_of(subnets[0]) if subnets else None
    ports = node.vxlan_port, node.carrier_port
    return NodeTags(node.ip_number, subnets, *ports, node.ip6_number, subnet6)


def planned_members(
    nodes: Sequence[UnderlayEntry], network: GossipNetworkSettings, versions: bytes
) -> dict[str, MemberRecord]:
    """Return the first record of each node by its name, each with the first subnet of its share."""
    records = {}
    for number, node in enumerate(nodes):
        first = SubnetPlan(network.pod_cidr, network.subnet_len, number, len(nodes)).first
        tags = tags_of(node, network, (first,))
        records[node.name] = MemberRecord(
            node.name, parse_ip(node.underlay), PORT, tags.emit(), 1, MemberState.ALIVE, versions
        )
    return records
