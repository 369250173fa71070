"""What a node knows at its start: only itself and its seeds, or all nodes of the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.links.report import Report, with_report
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.streams import MemberRecord, MemberState
from podwire.agents.gossip.core.subnets import SubnetPlan
from podwire.agents.gossip.core.tags import NodeTags
from podwire.agents.gossip.node.known_nodes import Directory, KnownNodes
from podwire.agents.node_base.underlay_map import advertised_address
from podwire.emulator.base.sharing import shared_by_cluster
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.gossip.settings import GossipNetworkSettings
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.graphs.graph import Graph

# Up to this many nodes that start together discover each other.  That takes CPU time for each pair.
MAX_DISCOVERING: Final = 3


def begins_alone(config: NodeConfig) -> bool:
    """Return False if the node's member table is preloaded from the cluster file."""
    if config.find_nodes is not None:
        return True
    if config.topology.graph is not None:
        return False
    is_on_one_segment = not config.topology.is_routed and not config.cluster_range
    return config.is_supervised and is_on_one_segment and len(config.nodes) <= MAX_DISCOVERING


def member_address(node: UnderlayEntry, shared_host: bool) -> int:
    """Return the address in a node's member record."""
    return parse_ip(advertised_address(node, shared_host=shared_host))


def tags_of(
    node: UnderlayEntry, network: GossipNetworkSettings, subnets: tuple[Prefix, ...]
) -> NodeTags:
    """Return the tags of a node that has these subnets."""
    subnet6 = network.subnet6_of(subnets[0]) if subnets else None
    ports = node.vxlan_port, node.carrier_port
    return NodeTags(node.ip_number, subnets, *ports, node.ip6_number, subnet6)


class InitialMembers(NamedTuple):
    """What every node knows at its start; a node changes only copies of it."""

    records: Mapping[str, MemberRecord]
    seeds: tuple[tuple[int, int], ...]
    nodes: KnownNodes
    directory: Directory

    def seeds_except(self, names: frozenset[str]) -> tuple[tuple[int, int], ...]:
        """Return the seeds without those of these nodes."""
        if not names:
            return self.seeds
        return tuple(
            (each.ip, each.port) for each in self.records.values() if each.name not in names
        )


@shared_by_cluster
def initial_members(
    nodes: tuple[UnderlayEntry, ...],
    network: GossipNetworkSettings,
    versions: bytes,
    graph: Graph | None,
    shared_host: bool,
) -> InitialMembers:
    """Derive the initial knowledge from the nodes and the topology of the cluster file."""
    addresses = [(member_address(node, shared_host), node.ip_number) for node in nodes]
    seeds = tuple((real, PORT) for real, _ in addresses)
    records = _planned_records(nodes, network, versions, shared_host)
    if graph is not None:
        records = {name: _with_missing_links(name, records, graph) for name in records}
    return InitialMembers(records, seeds, KnownNodes(nodes), Directory(addresses))


def _planned_records(
    nodes: Sequence[UnderlayEntry],
    network: GossipNetworkSettings,
    versions: bytes,
    shared_host: bool,
) -> dict[str, MemberRecord]:
    """Return the first record of each node by its name, each with the first subnet of its share."""
    records = {}
    for number, node in enumerate(nodes):
        first = SubnetPlan(network.pod_cidr, network.subnet_len, number, len(nodes)).first
        tags = tags_of(node, network, (first,))
        address = member_address(node, shared_host)
        records[node.name] = MemberRecord(
            node.name, address, PORT, tags.emit(), 1, MemberState.ALIVE, versions
        )
    return records


def _with_missing_links(
    name: str, records: Mapping[str, MemberRecord], graph: Graph
) -> MemberRecord:
    """Return a node's record with its first link report, so that paths need no message."""
    down = frozenset(records[other].ip for other in graph.unlinked_from(name) & records.keys())
    return records[name]._replace(meta=with_report(records[name].meta, Report(down=down)))
