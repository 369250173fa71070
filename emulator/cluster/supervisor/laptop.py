"""The laptop: a client with SSH access to the nodes and a kubeconfig for the API server.

It starts with the first command on it (``podwire shell laptop``) and runs until the cluster stops.
Its files persist like those of nodes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.names import LAPTOP
from podwire.emulator.cluster.spec.node_spec import NodeSpec
from podwire.emulator.cluster.spec.plan import (
    CARRIER_PORT,
    KUBELET_PORT,
    NodePlan,
    loopback_is_routable,
)
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from podwire.emulator.cluster.spec.plan import ClusterPlan

# The last part of its real address 127.X.0.N; those of nodes begin at 127.X.1.1.
HOST_OFFSET: Final = 201


def plan_laptop(plan: ClusterPlan) -> NodePlan:
    """Choose the laptop's addresses; raises UsageError if none is left."""
    if not loopback_is_routable():
        raise UsageError(
            "a laptop requires a separate loopback address for each node, which this host does "
            "not provide"
        )
    spec = plan.spec
    taken = {spec.gateway, spec.control_plane_ip, spec.etcd_ip}
    taken |= {address for node in plan.all_nodes for address in (node.spec.ip, node.spec.gateway)}
    network = spec.node_network
    free = [ip for ip in range(network.broadcast - 1, network.network, -1) if ip not in taken]
    pool = spec.balancer_pool
    ip = next((ip for ip in free if not (pool and ip in pool)), free[0] if free else None)
    if ip is None:
        raise UsageError(f"nodeNetwork.cidr: {network} has no address left for a laptop")
    laptop = NodeSpec(LAPTOP, ip, network, spec.gateway, has_kubelet=False, is_client=True)
    host = f"127.{plan.loopback_range}.0.{HOST_OFFSET}"
    machine = "" if plan.member is None else plan.member.name
    return NodePlan(
        laptop, host, False, spec.network.ports.vxlan, CARRIER_PORT, KUBELET_PORT, machine
    )


async def introduce_to_laptop(plan: ClusterPlan) -> None:
    """Send the laptop the names and addresses of the cluster's nodes."""
    async with NodeClient(plan.socket(LAPTOP)) as client:
        await client.know_nodes([node.address for node in plan.all_nodes])
