"""The laptop: a client with SSH access to the nodes and a kubeconfig for the API server.

It starts with the first command on it (``podwire shell laptop``) and runs until the cluster stops.
Its files persist like those of nodes.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.cluster.spec.fabric.ipv6 import machine_with_ipv6
from podwire.cluster.spec.names import LAPTOP
from podwire.cluster.spec.node_spec import NodeSpec, client_spec
from podwire.cluster.spec.plan import LAPTOP_OFFSET, plan_added_node
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.topology import Address, mac_of

if TYPE_CHECKING:
    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.emulator.net.addr import Prefix


def plan_laptop(plan: ClusterPlan) -> NodePlan:
    """Choose the laptop's addresses; raises UsageError if none is left."""
    spec = plan.spec
    laptop = _on_shared_segment(plan) if spec.fabric is None else _on_link(plan)
    if not plan.has_separate_hosts:
        return plan_added_node(plan, laptop)
    machine = "" if plan.member is None else plan.member.name
    return plan.node_at(laptop, f"127.{plan.loopback_range}.0.{LAPTOP_OFFSET}", machine)


def _free_address(plan: ClusterPlan, network: Prefix) -> int | None:
    """Return the highest free address, if possible one outside the LoadBalancers' pool."""
    spec = plan.spec
    taken = {spec.gateway, spec.control_plane_ip, spec.etcd_ip}
    taken |= {ip for node in plan.all_nodes for ip in (*node.spec.addresses, node.spec.gateway)}
    free = [ip for ip in range(network.broadcast - 1, network.network, -1) if ip not in taken]
    pool = spec.balancer_pool
    return next((ip for ip in free if not (pool and ip in pool)), free[0] if free else None)


def _on_shared_segment(plan: ClusterPlan) -> NodeSpec:
    network = plan.spec.node_network
    if (ip := _free_address(plan, network)) is None:
        raise UsageError(f"nodeNetwork.cidr: {network} has no address left for a laptop")
    return client_spec(LAPTOP, ip, plan.spec.segment)


def _on_link(plan: ClusterPlan) -> NodeSpec:
    """Connect the laptop like the first client, or else the first node, whose link has room."""
    for other in (*plan.spec.clients, *plan.spec.nodes):
        if (ip := _free_address(plan, other.network)) is not None:
            address = Address(ip, other.network.length)
            nic = replace(other.interfaces[0], mac=mac_of(ip), addresses=(address,))
            laptop = NodeSpec(LAPTOP, ip, other.network, other.gateway, has_kubelet=False)
            laptop = replace(laptop, is_client=True, interfaces=(nic,))
            return machine_with_ipv6(laptop, plan.spec.segment) if other.ip6 else laptop
    raise UsageError("links: no first link of a client or node has an address left for a laptop")


async def introduce_to_laptop(plan: ClusterPlan) -> None:
    """Send the laptop the names and addresses of the cluster's nodes."""
    async with NodeClient(plan.socket(LAPTOP)) as client:
        await client.know_nodes([node.address for node in plan.all_nodes])
