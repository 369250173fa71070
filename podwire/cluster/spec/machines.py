"""Gives a cluster its nodes, clients and routers, and the LoadBalancer pool between them."""

from __future__ import annotations

import itertools
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.balancer_pool import read_pool
from podwire.cluster.spec.conflicts import address_ranges, check_conflicts
from podwire.cluster.spec.default_networks import FIRST_NODE_OFFSET
from podwire.cluster.spec.ip_families import in_order
from podwire.cluster.spec.node_spec import MAX_NODES, client_spec, read_node, read_nodes
from podwire.cluster.spec.topology_field import check_in_graph
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.spec.fields import TOP, Fields

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.fabric.layout import Layout
    from podwire.cluster.spec.fabric.machines import FabricContext
    from podwire.cluster.spec.options import ClusterOptions
    from podwire.emulator.net.addr import Prefix

# A client is a process like a node; one can open thousands of connections.
MAX_CLIENTS: Final = 100
FIRST_CLIENT_OFFSET: Final = 10


def with_machines(
    spec: ClusterSpec, top: Fields, options: ClusterOptions, asked: object, layout: Layout | None
) -> ClusterSpec:
    """Add the machines and the pool; ``asked`` is the number or the list of nodes."""
    client_count = read_client_count(top, options.clients)
    if layout is not None:
        if spec.first_client:
            raise UsageError(
                "nodeNetwork.firstClient: racks and links give clients their addresses"
            )
        from podwire.cluster.spec.fabric.machines import routed_machines

        nodes, clients, routers, fabric = routed_machines(
            layout, _site(spec, client_count), asked, options.changed_nodes
        )
        spec = replace(spec, nodes=nodes, clients=clients, routers=routers, fabric=fabric)
        _check_nodes(spec, options)
        return _with_pool(spec, top, layout)
    has_none = spec.spans_machines and asked in (0, []) and asked is not False
    nodes = asked_nodes = () if has_none else read_nodes(asked, spec.segment, spec.zones)
    if options.changed_nodes:
        nodes = read_nodes(list(options.changed_nodes), spec.segment, spec.zones)
    spec = replace(spec, nodes=nodes)
    _check_nodes(spec, options)
    spec = _with_pool(spec, top, None)
    # Clients keep their addresses when nodes of the file are removed.
    taken = {ip for node in (*nodes, *asked_nodes) for ip in (node.ip, node.gateway)}
    taken.update(_addresses(spec))
    network = spec.node_network
    free = client_addresses(client_count, network, taken, spec.balancer_pool, spec.first_client)
    near = next((each for each in nodes if spec.first_client in each.network), None)
    segment = spec.segment
    if near and spec.first_client and all(ip in near.network for ip in free):
        segment = segment._replace(cidr=near.network, gateway=near.gateway)
    clients = tuple(client_spec(f"client-{at}", ip, segment) for at, ip in enumerate(free))
    return replace(spec, clients=clients)


def read_client_count(top: Fields, override: int | None) -> int:
    """Read ``clients``; ``override`` replaces the file's value."""
    count = top.number("clients", 0, 0, MAX_CLIENTS)
    if override is None:
        return count
    return read_client_count(Fields({"clients": override}, TOP), None)


def client_addresses(
    count: int, network: Prefix, taken: Collection[int], pool: Prefix | None, first: int = 0
) -> list[int]:
    """Return free addresses from ``first`` on, then below it; raises UsageError."""
    if first and first not in network:
        raise UsageError(f"nodeNetwork.firstClient: {format_ip(first)} is not in {network}")
    skipped = max((first - network.network if first else FIRST_CLIENT_OFFSET) - 1, 0)
    hosts = range(network.network + 1, network.broadcast)
    ordered = itertools.chain(hosts[skipped:], hosts[:skipped])
    free = (ip for ip in ordered if ip not in taken and not (pool and ip in pool))
    found = [*itertools.islice(free, count)]
    if len(found) < count:
        raise UsageError(
            f"clients: nodeNetwork.cidr {network} has only {len(found)} free addresses for "
            f"{count} clients; use a shorter prefix"
        )
    return found


def _site(spec: ClusterSpec, client_count: int) -> FabricContext:
    from podwire.cluster.spec.fabric.machines import FabricContext

    ranges = address_ranges(spec.network, spec.service_cidrs, spec.segment, spec.docker_bridge)
    return FabricContext(spec.segment, spec.zones, client_count, ranges)


def _check_nodes(spec: ClusterSpec, options: ClusterOptions) -> None:
    """Check the nodes that the network's settings name, unless nodes can come and go."""
    if not (options.changed_nodes or spec.spans_machines):
        spec.network.check_nodes({node.name for node in spec.nodes})


def _addresses(spec: ClusterSpec) -> list[int]:
    """Return the addresses of the gateway, the servers and the machines so far."""
    found = [spec.gateway, spec.control_plane_ip, spec.etcd_ip]
    if 6 in spec.families:
        found += [spec.gateway6, spec.segment.address6(spec.control_plane_ip)]
    return found + [ip for machine in spec.machines for ip in machine.addresses]


def _with_pool(spec: ClusterSpec, top: Fields, layout: Layout | None) -> ClusterSpec:
    subnets = (spec.node_network, spec.node_network6)
    if spec.fabric is not None:
        subnets = (spec.nodes[0].network, spec.nodes[0].network6)
    mode, pool, pool6 = read_pool(
        top,
        in_order(spec.families, *subnets),
        _addresses(spec),
        layout,
        by_default=spec.era.has_default_balancer_pool,
    )
    return replace(spec, balancer_mode=mode, balancer_pool=pool, balancer_pool6=pool6)


def with_node(spec: ClusterSpec, name: str, ip: str, rack: str = "") -> ClusterSpec:
    """The cluster with one more node; empty values are chosen as for a cluster file.

    After ``kube-1`` comes ``kube-2``, in the rack or zone with the fewest nodes.  A graph only
    takes back a removed node.  Raises UsageError if the name or the address is taken.
    """
    taken = {node.name for node in spec.machines}
    addresses = {node.ip for node in spec.machines}
    index = len(spec.nodes)
    if len(spec.nodes) >= MAX_NODES:
        raise UsageError(f"a cluster has at most {MAX_NODES} nodes")
    if spec.graph is not None and not name:
        name = next((each for each in spec.graph.names if each not in taken), "")
    numbered = re.fullmatch(r"(.+-)\d+", spec.nodes[-1].name) if spec.nodes else None
    begin = numbered[1] if numbered else "node-"
    while (not name and f"{begin}{index}" in taken) or (
        "." not in ip and spec.node_network.network + FIRST_NODE_OFFSET + index in addresses
    ):
        index += 1
    entry = {"name": name or f"{begin}{index}"} | ({"ip": ip} if ip else {})
    check_in_graph(spec.graph, entry["name"])
    entry |= {"rack": rack} if rack else {}
    try:
        if spec.fabric is None:
            if zone := spec.zones.emptiest(node.zone for node in spec.nodes):
                entry["zone"] = zone
            node = read_node(entry, index, spec.segment, spec.zones)
        else:
            from podwire.cluster.spec.fabric.machines import add_node

            site = _site(spec, len(spec.clients))
            node = add_node(spec.fabric.layout, site, spec.nodes, entry)
        wanted = replace(spec, nodes=(*spec.nodes, node))
        check_conflicts(wanted)
    except UsageError as error:
        message = str(error).replace(f"nodes[{index}].", "")
        message = message.replace(f"nodes[{len(spec.nodes)}].", "")
        raise UsageError(_without_positions(message, spec)) from None
    # A /31 or /32 has no broadcast address.
    if "." in ip and node.network.size > 2 and node.ip == node.network.broadcast:
        raise UsageError(f"ip: {format_ip(node.ip)} is the broadcast address of {node.network}")
    return wanted


def _without_positions(message: str, spec: ClusterSpec) -> str:
    """Replace the references to entries of ``nodes``, whose positions change with each removal."""
    for at, node in enumerate(spec.nodes):
        message = message.replace(f"already nodes[{at}].ip", f"already the address of {node.name}")
        message = message.replace(f"the name of nodes[{at}]", "the name of a node")
    return message
