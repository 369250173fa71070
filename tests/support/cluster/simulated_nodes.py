"""Real flannel nodes among many simulated ones, which exist only as keys in etcd.

``python -m tests.support.cluster.simulated_nodes ENDPOINT COUNT`` writes the keys.
"""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING, Final

from podwire.agents.flannel.control_plane import SUBNETS
from podwire.agents.flannel.core.lease import (
    LeaseAttrs,
    format_key,
    format_value,
    format_vxlan_data,
)
from podwire.agents.node_base.underlay_map import PREFIX, UnderlayEntry
from podwire.emulator.net.addr import Prefix, format_ip, format_mac, parse_ip
from podwire.etcd.client import EtcdClient, Put
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from tests.support.machines import Host

PODS: Final = Prefix.parse("10.128.0.0/10")
# The simulated nodes have the upper half of the node network.
FIRST_IP: Final = parse_ip("172.17.64.0")
CLUSTER_FILE: Final = f"""
apiVersion: podwire.dev/v1alpha1
kind: Cluster
nodeNetwork: {{cidr: 172.17.0.0/17}}
network: {{type: flannel, podCIDR: {PODS}}}
"""
NODES_PER_TXN: Final = 50


def add_simulated_nodes(host: Host, count: int) -> None:
    """Add nodes to the cluster of a host; they take the lowest free subnets."""
    host.run([sys.executable, "-m", __name__, hub_endpoint(host), str(count)])


def hub_endpoint(host: Host) -> str:
    """Where the nodes of each machine reach etcd."""
    loopback_range = host.status()["controlplane"]["underlay"].split(".")[1]
    return f"127.{loopback_range}.0.52:2379"


def wait_for_routes(host: Host, node: str, count: int) -> None:
    def has_all() -> bool:
        return host.node(node, "ip", "route").out.count("dev flannel.1 onlink") == count

    wait_for(f"{node} has {count} routes", has_all, 300)


async def _write(endpoint: str, count: int) -> None:
    # Unused addresses in the cluster's own loopback range.
    underlay = parse_ip(endpoint.partition(":")[0]) & ~0xFFFF | 0x8000
    async with EtcdClient([endpoint], timeout_s=60) as etcd:
        taken = {kv.key for kv in (await etcd.get(SUBNETS, prefix=True)).kvs}
        subnets = (Prefix(PODS.network + (n << 8), 24) for n in range(1, PODS.size >> 8))
        free = (
            key for each in subnets if (key := SUBNETS + format_key(each).encode()) not in taken
        )
        for first in range(0, count, NODES_PER_TXN):
            puts = []
            for n in range(first, min(first + NODES_PER_TXN, count)):
                ip, mac = format_ip(FIRST_IP + n), b"\x02\x01" + n.to_bytes(4, "big")
                attrs = LeaseAttrs(FIRST_IP + n, "vxlan", format_vxlan_data(1, mac))
                entry = UnderlayEntry(
                    f"simulated-{n}", ip, format_mac(mac), format_ip(underlay + n), 8472, 8473
                )
                puts += (
                    Put(next(free), format_value(attrs)),
                    Put(PREFIX + ip.encode(), entry.value()),
                )
            await etcd.txn(success=puts)


if __name__ == "__main__":
    asyncio.run(_write(sys.argv[1], int(sys.argv[2])))
