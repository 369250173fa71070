"""The laptop: a machine outside the cluster, with a way to its nodes and to the API server.

It runs from the first command on it (``podwire shell laptop``) to the cluster's end, and keeps its
files as nodes do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.plan import loopback_is_routable
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from podwire.emulator.cluster.spec.plan import ClusterPlan

LAPTOP: Final = "laptop"
# The last part of its real address 127.X.0.N; those of nodes begin at 127.X.1.1.
HOST_OFFSET: Final = 201


def laptop_fields(plan: ClusterPlan) -> dict[str, Any]:
    """What the zygote must be told of it; raises UsageError if there is no address for it."""
    if not loopback_is_routable():
        raise UsageError(
            "a laptop requires a separate loopback address for each node, which this host does "
            "not provide"
        )
    spec = plan.spec
    taken = {spec.gateway, spec.control_plane_ip, spec.etcd_ip}
    taken |= {address for node in spec.machines for address in (node.ip, node.gateway)}
    network = spec.node_network
    offsets = range(network.size - 2, 0, -1)
    ip = next((network.host(each) for each in offsets if network.host(each) not in taken), None)
    if ip is None:
        raise UsageError(f"nodeNetwork.cidr: {network} has no address left for a laptop")
    return {
        "name": LAPTOP,
        "ip": ip,
        "length": network.length,
        "gateway": spec.gateway,
        "host": f"127.{plan.block}.0.{HOST_OFFSET}",
        "is_client": True,
    }


async def introduce_nodes(plan: ClusterPlan) -> None:
    """Tell the laptop the names and addresses of the cluster's nodes."""
    async with NodeClient(plan.socket(LAPTOP)) as client:
        await client.know_nodes([node.address for node in plan.nodes])
