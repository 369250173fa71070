"""Allocates the addresses of separately started nodes.

A node's identity is its name.  Its emulated address stays with that name, whereas a host address
belongs to the node that took it last.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.spec.default_networks import FIRST_NODE_OFFSET
from podwire.cluster.spec.node_spec import MAX_NODES, plain_node
from podwire.cluster.spec.plan import spare_places
from podwire.cluster.spec.topology_field import check_in_graph
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Mapping
    from collections.abc import Set as AbstractSet

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.node_spec import NodeSpec
    from podwire.cluster.spec.plan import ClusterPlan, NodePlan

# The nodes of the largest cluster, and as many stopped ones.
MAX_STORED_NODES: Final = 2 * MAX_NODES


class StoredNode(NamedTuple):
    """The last addresses of a node.

    ``host`` is empty if another node has taken it.  A node that was recovered, and has not started
    since, has only ``ip``.  ``ip`` and ``ip6`` are emulated; ``host`` and the ports are real.
    """

    ip: int
    ip6: int = 0
    host: str = ""
    vxlan_port: int = 0
    carrier_port: int = 0


class NodeRequest(NamedTuple):
    """The name of a starting node, and those of its addresses that are not to be allocated."""

    name: str
    ip: int | None = None
    host: str | None = None


@dataclass(frozen=True)
class KnownNodes:
    """The nodes that have started before, and which of them are running or certainly deleted."""

    stored: Mapping[str, StoredNode] = field(default_factory=dict)
    running: AbstractSet[str] = frozenset()
    deleted: AbstractSet[str] = frozenset()

    def recovering(self, traces: Iterable[tuple[str, int]]) -> KnownNodes:
        """Add the nodes that stored no addresses; the first trace of a name or address applies.

        A *trace* is a node's name and emulated address, as found in its files or its Node object.
        """
        stored = dict(self.stored)
        taken = {each.ip for each in stored.values()}
        for name, ip in traces:
            # In early eras, a Node object is named after its address and not after its node.
            if ip and name not in stored and ip not in taken and name != format_ip(ip):
                stored[name] = StoredNode(ip)
                taken.add(ip)
        return replace(self, stored=stored)

    def with_existing(self, objects: AbstractSet[str]) -> KnownNodes:
        """Mark the stopped nodes that have none of these Node objects as deleted."""
        deleted = {
            name
            for name, each in self.stored.items()
            if name not in self.running and objects.isdisjoint((name, format_ip(each.ip)))
        }
        return replace(self, deleted=deleted)

    def with_node(self, node: NodePlan) -> dict[str, StoredNode]:
        """Return what is stored once a node has started, which comes last."""
        spec = node.spec
        is_full = len(self.stored) >= MAX_STORED_NODES
        others = {}
        for name, each in self.stored.items():
            is_deleted, is_replaced = name in self.deleted, each.ip == spec.ip
            if name == spec.name or (is_deleted and (is_replaced or is_full)):
                continue
            loses_host = is_deleted or is_replaced or _socket(each) == _socket(node)
            others[name] = each._replace(host="") if loses_host else each
        if len(others) >= MAX_STORED_NODES:
            raise UsageError(
                f"the cluster already has {MAX_STORED_NODES} nodes; remove stopped ones with "
                "'kubectl delete node NAME'"
            )
        own = StoredNode(spec.ip, spec.ip6, node.host, node.vxlan_port, node.carrier_port)
        return {**others, spec.name: own}


def allocate(plan: ClusterPlan, request: NodeRequest, known: KnownNodes) -> NodePlan:
    """Return the addresses of a starting node; raise UsageError if they conflict or run out."""
    check_in_graph(plan.spec.graph, request.name)
    planned = next((node for node in plan.nodes if node.spec.name == request.name), None)
    if request.ip is not None:
        check_given_ip(plan.spec, request.name, request.ip)
        _reject_taken("--ip", request.name, request.ip, known)
        spec = _at_address(plan.spec, request.name, request.ip)
    elif planned is not None:
        spec = planned.spec
        _reject_taken("the cluster file", request.name, spec.ip, known)
    else:
        spec = _at_address(plan.spec, request.name, _choose_ip(plan.spec, request, known))
    node = replace(planned or plan.nodes[0], spec=spec)
    in_use = {_socket(each): name for name, each in known.stored.items() if name in known.running}
    if request.host is not None:
        node = replace(node, host=request.host)
        # Any other address can be taken from a running node, such as a disconnected container.
        if node.host.startswith("127.") and (other := in_use.get(_socket(node))):
            raise UsageError(
                f"--underlay: node {other} is running at {node.host}; specify another address, "
                "or omit the option"
            )
    elif planned is None or _socket(node) in in_use:
        node = _at_spare_place(plan, spec, known)
    return node


def predecessor(
    spec: ClusterSpec, request: NodeRequest, stored: Mapping[str, StoredNode]
) -> str | None:
    """Return the node that has left the cluster file, and whose address a starting one takes."""
    planned = {each.name: each.ip for each in spec.machines}
    ip, last = planned.get(request.name), stored.get(request.name)
    if request.ip is not None or (last is not None and last.ip == ip):
        return None
    return next((n for n, each in stored.items() if each.ip == ip and n not in planned), None)


def reject_renaming(name: str, former: str, objects: Container[str]) -> None:
    """Raise UsageError if a node's ``predecessor`` still has one of the Node objects.

    Its pods would stay bound to that name, and the pod network would keep its addresses.
    """
    if former in objects:
        raise UsageError(
            f"the cluster file gives {name} the address of the stopped node {former}, which keeps "
            f"its name and its pods; undo the change, or run 'kubectl delete node {former}' and "
            f"start {name} again"
        )


def locate(
    stored: Mapping[str, StoredNode], reported: Mapping[str, StoredNode]
) -> dict[str, StoredNode]:
    """Return the nodes whose host addresses are known; the stored ones take precedence."""
    started = {name: each for name, each in stored.items() if each.carrier_port}
    ips = {each.ip for each in started.values()}
    others = {
        name: each
        for name, each in reported.items()
        if name not in started and each.ip and each.ip not in ips
    }
    nodes = others | started
    owners = {_socket(each): name for name, each in nodes.items() if each.host}
    return {name: each for name, each in nodes.items() if owners.get(_socket(each)) == name}


def check_given_ip(spec: ClusterSpec, name: str, ip: int) -> None:
    """Raise UsageError if the cluster file does not allow this value of ``--ip``."""
    if ip not in spec.node_network:
        raise UsageError(f"--ip: {format_ip(ip)} is not in nodeNetwork {spec.node_network}")
    if owner := _planned_owners(spec, name).get(ip):
        raise UsageError(f"--ip: {format_ip(ip)} is {owner}'s address")


def derived_ip(spec: ClusterSpec, host: str) -> int:
    """Return the address in ``nodeNetwork`` that has the host part of a host address."""
    return spec.node_network.network + parse_ip(host) % spec.node_network.size


def _socket(node: StoredNode | NodePlan) -> tuple[str, int]:
    return node.host, node.carrier_port


def _planned_owners(spec: ClusterSpec, name: str) -> dict[int, str]:
    """Return the addresses that the cluster file gives to others than the node ``name``."""
    owners = {spec.gateway: "the gateway", spec.control_plane_ip: "the control plane"}
    return owners | {each.ip: f"node {each.name}" for each in spec.machines if each.name != name}


def _reject_taken(source: str, name: str, ip: int, known: KnownNodes) -> None:
    """Raise UsageError if a running node has the address."""
    for other, each in known.stored.items():
        if each.ip == ip and other != name and other in known.running:
            raise UsageError(
                f"{source}: {format_ip(ip)} is the address of node {other}, which is running; "
                f"give {name} another one, or stop {other} and run 'kubectl delete node {other}'"
            )


def _choose_ip(spec: ClusterSpec, request: NodeRequest, known: KnownNodes) -> int:
    """Return the node's last address, else the one derived from its host's, else a free one."""
    network = spec.node_network
    network_end = network.broadcast
    taken = {*_planned_owners(spec, request.name), *(known.stored[n].ip for n in known.running)}
    last = known.stored.get(request.name)
    if last is not None and last.ip in network and last.ip not in taken:
        return last.ip
    taken |= {each.ip for name, each in known.stored.items() if name not in known.deleted}
    taken |= {spec.etcd_ip, network.network, network_end, *(each.gateway for each in spec.machines)}
    if request.host is not None and (derived := derived_ip(spec, request.host)) not in taken:
        return derived
    first = min(network.network + FIRST_NODE_OFFSET, network_end)
    # The addresses of deleted nodes come last, because pod networks remember them for a while.
    for avoided in (taken | {each.ip for each in known.stored.values()}, taken):
        for ip in itertools.chain(range(first, network_end), range(network.network, first)):
            if ip not in avoided and not (spec.balancer_pool and ip in spec.balancer_pool):
                return ip
    raise UsageError(
        f"nodeNetwork {network} has no free address for node {request.name}; release that of a "
        "stopped node with 'kubectl delete node NAME'"
    )


def _at_address(spec: ClusterSpec, name: str, ip: int) -> NodeSpec:
    """Return the node at ``ip``: in its own or the first node's subnet, else in ``nodeNetwork``."""
    like = next((each for each in spec.machines if each.name == name), spec.machines[0])
    if (like.name, like.ip) == (name, ip):
        return like
    node = plain = plain_node(name, ip, spec.segment)
    if like.name == name:
        # A node of the cluster file keeps its zone, labels and other settings.
        node = replace(like, ip=ip, ip6=plain.ip6, network6=plain.network6, gateway6=plain.gateway6)
    subnet = like if ip in like.network else plain
    return replace(node, network=subnet.network, gateway=subnet.gateway)


def _at_spare_place(plan: ClusterPlan, spec: NodeSpec, known: KnownNodes) -> NodePlan:
    """Return the node at the spare loopback address that it had last, else at an unused one."""
    owners = {
        _socket(each): name for name, each in known.stored.items() if name not in known.deleted
    }
    places = spare_places(plan, spec, len(known.stored) + 1)
    for owner in (spec.name, None):
        for place in places:
            if owners.get(_socket(place)) == owner:
                return place
    raise UsageError(
        f"the cluster has no free ports on 127.0.0.1 for node {spec.name}; release those of a "
        "stopped node with 'kubectl delete node NAME'"
    )
