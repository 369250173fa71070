"""Checks the names, addresses and ranges of a cluster file against each other."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.names import SPANNING_ROLES
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.pod_network import Network
    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.ip_families import NodeSegment
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.graphs.graph import Graph
    from podwire.emulator.net.topology import Address

# The API server's allocator counts addresses in 64 bits.
MAX_SERVICE_BITS: Final = 64
MIN_SERVICE_BITS: Final = 4


def address_ranges(
    network: Network, services: Sequence[Prefix], nodes: NodeSegment, docker_bridge: Address | None
) -> list[tuple[str, Prefix]]:
    """Return the address ranges that must not overlap, with their fields."""
    ranges = [
        *(("network.podCIDR", prefix) for prefix in network.pod_cidrs),
        *(("serviceCIDR", prefix) for prefix in services),
        *(("nodeNetwork.cidr", prefix) for prefix in (nodes.cidr, nodes.cidr6) if prefix),
    ]
    return ranges if docker_bridge is None else [*ranges, ("dockerBridge", docker_bridge.subnet)]


def check_conflicts(spec: ClusterSpec) -> None:
    """Check names, addresses and ranges for duplicates and overlaps."""
    _check_nodes(spec)
    if spec.graph is not None:
        spec.network.check_graph(spec.graph)
    ranges = address_ranges(spec.network, spec.service_cidrs, spec.segment, spec.docker_bridge)
    for (name, prefix), (other_name, other) in itertools.combinations(ranges, 2):
        is_shared = spec.shares_node_network and other_name == "nodeNetwork.cidr"
        if prefix.overlaps(other) and not is_shared:
            raise UsageError(f"{name}: {prefix} overlaps {other_name} {other}")
    if spec.shares_node_network and spec.system_pods:
        field = "systemPods" if spec.installs_network else "installNetwork: false"
        raise UsageError(f"nodeNetwork.shared: cannot be combined with {field}; remove either")
    for prefix in spec.service_cidrs:
        longest, shortest = prefix.width - MIN_SERVICE_BITS, prefix.width - MAX_SERVICE_BITS
        if prefix.length > longest:
            raise UsageError(f"serviceCIDR: {prefix} is too small (at most /{longest})")
        if prefix.length < shortest:
            raise UsageError(f"serviceCIDR: {prefix} is too large (at least /{shortest})")


def spec_warnings(spec: ClusterSpec) -> list[str]:
    """Describe the settings that are accepted, but may not do what the user expects."""
    found = (
        _pool_overlap(spec),
        unused_measurements(spec.graph),
        ignored_costs(spec.network, spec.graph),
        one_way_links(spec.graph),
    )
    return [*filter(None, found)]


def unused_measurements(graph: Graph | None, where: str = "topology") -> str:
    """Return a warning if the graph's file has measurements that have no effect, or ""."""
    return f"{where}: {graph.unused}" if graph is not None and graph.unused else ""


def one_way_links(graph: Graph | None) -> str:
    """Return a warning if links work in only one direction, or ""."""
    if graph is None or not graph.one_way:
        return ""
    source, destination = map(graph.name_of, min(graph.one_way))
    more = f" and {len(graph.one_way) - 1} more" if len(graph.one_way) > 1 else ""
    return (
        f"topology: no route can use the one-way link from {source} to {destination}{more}; for a "
        "two-way link, add the reverse direction"
    )


def ignored_costs(network: Network, graph: Graph | None) -> str:
    """Return a warning if links have costs that the network does not read, or ""."""
    if graph is None or not graph.costs or network.reads_link_costs():
        return ""
    return (
        f"topology: {network.name} ignores the costs of links; they are for a routing protocol "
        "that calls self.link_cost"
    )


def _pool_overlap(spec: ClusterSpec) -> str:
    """Describe a ``loadBalancerPool`` that overlaps the range of pods or Services; "" if none does.

    It is only a warning, because clusters that releases before 0.3.0 stored can have such a pool.
    """
    ranges = address_ranges(spec.network, spec.service_cidrs, spec.segment, None)
    for pool, (name, prefix) in itertools.product(spec.balancer_pools, ranges):
        if name != "nodeNetwork.cidr" and pool.overlaps(prefix):
            return f"loadBalancerPool: {pool} overlaps {name} {prefix}; choose a range outside it"
    return ""


def _check_nodes(spec: ClusterSpec) -> None:
    names: dict[str, int] = {}
    addresses = dict.fromkeys((spec.gateway, spec.gateway6), "nodeNetwork.gateway")
    addresses |= {
        gateway: f"nodes[{index}].gateway"
        for index, node in enumerate(spec.nodes)
        for gateway in (node.gateway, node.gateway6)
        if gateway not in addresses and not node.interfaces
    }
    addresses |= {
        ip: f"the address of {each.name}" for each in spec.clients for ip in (each.ip, each.ip6)
    }
    if all(node.ip != spec.control_plane_ip for node in spec.machines):
        addresses[spec.control_plane_ip6] = "the control plane's address"
    clients = {client.name for client in spec.clients}
    if not (spec.spans_machines or any(node.has_kubelet for node in spec.nodes)):
        raise UsageError("nodes: a cluster needs at least 1 node with a kubelet")
    for index, node in enumerate(spec.nodes):
        where = f"nodes[{index}]"
        if node.name in names:
            raise UsageError(
                f"{where}.name: {node.name!r} is already the name of nodes[{names[node.name]}]"
            )
        if spec.spans_machines and node.name in SPANNING_ROLES:
            raise UsageError(f"{where}.name: {node.name!r} is the name of another process")
        if node.name in clients:
            raise UsageError(f"{where}.name: {node.name!r} is already the name of a client")
        names[node.name] = index
        if spec.graph is not None and node.ip in (spec.control_plane_ip, spec.etcd_ip):
            raise UsageError(
                f"{where}.ip: in a topology, only its neighbors would reach a server on this node; "
                "give controlPlane.ip and etcd.ip separate addresses"
            )
        if node.rack and not node.interfaces:
            raise UsageError(f"{where}.rack: the cluster has no racks; set racks")
        for ip, network in ((node.ip, spec.node_network), (node.ip6, spec.node_network6)):
            if network is None:
                continue
            if ip in addresses:
                raise UsageError(f"{where}.ip: {format_ip(ip)} is already {addresses[ip]}")
            addresses[ip] = f"{where}.ip"
            if ip not in network and not node.interfaces:
                raise UsageError(f"{where}.ip: {format_ip(ip)} is not in nodeNetwork {network}")
