"""The steps of ``podwire demo`` for flannel: routes, VXLAN device, subnet leases."""

from __future__ import annotations

import asyncio
import json
import re
from typing import TYPE_CHECKING, Any

from podwire.etcd.client import EtcdClient

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.pod_network import Demo


def demonstrate(demo: Demo, cluster: Mapping[str, Any]) -> None:
    """Show and check the routes and subnet leases of three nodes."""
    nodes = cluster["nodes"]
    demo.step("The routes that packets use, written by flannel and the CNI plugin")
    out = demo.on_node(nodes[0], "ip", "route", print_output=True)
    remote = re.findall(r"^\S+ via \S+ dev flannel\.1 onlink", out, re.M)
    demo.require(len(remote) == 2, "expected a route to every other node's subnet")
    demo.require(" dev cni0 proto kernel scope link" in out, "expected a route to the local pods")
    demo.on_node(nodes[0], "bridge", "fdb", "show", "dev", "flannel.1", print_output=True)
    demo.on_node(nodes[0], "cat", "/run/flannel/subnet.env", print_output=True)
    demo.step("The subnet leases in etcd, as flannel writes them")
    leases = asyncio.run(read_leases(cluster["etcd"]["endpoints"]))
    for key, value, ttl_s in leases:
        print(f"  {key}  {value}  (ttl {ttl_s} s)")
    holders = {json.loads(value)["PublicIP"] for _, value, _ in leases}
    demo.require(holders == {node["ip"] for node in nodes}, "expected one lease per node")
    demo.require(all(86000 < ttl_s <= 86400 for *_, ttl_s in leases), "expected 24-hour leases")


async def read_leases(endpoints: list[str]) -> list[tuple[str, str, int]]:
    """Return the key, the value and the remaining seconds of each subnet lease in etcd."""
    async with EtcdClient(endpoints) as client:
        found = await client.get(b"/coreos.com/network/subnets/", prefix=True)
        rows = []
        for kv in found.kvs:
            lease = await client.lease_time_to_live(kv.lease)
            rows.append((kv.key.decode(), kv.value.decode(), lease.ttl_s))
        return rows
