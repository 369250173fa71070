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

    from podwire.agents.node.underlay_map import UnderlayEntry
    from podwire.emulator.net.addr import Prefix


def planned_members(
    nodes: Sequence[UnderlayEntry], pod_cidr: Prefix, length: int, versions: bytes
) -> dict[str, MemberRecord]:
    """Return the first record of each node by its name, each with the first subnet of its share."""
    records = {}
    for number, node in enumerate(nodes):
        first = SubnetPlan(pod_cidr, length, number, len(nodes)).first
        tags = NodeTags(parse_ip(node.ip), (first,), node.vxlan_port, node.carrier_port)
        records[node.name] = MemberRecord(
            node.name, parse_ip(node.underlay), PORT, tags.emit(), 1, MemberState.ALIVE, versions
        )
    return records
