"""Faults and captures apply to both families of a dual-stack cluster."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from podwire import Cluster

PODS = {"a": "node-0", "near": "node-0", "far": "node-1", "third": "node-2"}


async def start_pods(cluster: Cluster) -> dict[str, list[str]]:
    """Return the IPv4 and the IPv6 address of each pod."""
    container = {"name": "c", "image": "busybox", "command": ["sleep", "86400"]}
    addresses = {}
    for name, node in PODS.items():
        spec = {"nodeName": node, "containers": [container]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        await cluster.apply(pod)
        await cluster.wait(f"pod/{name}")
        status = (await cluster.get(f"pod/{name}"))["status"]
        addresses[name] = [each["ip"] for each in status["podIPs"]]
    return addresses


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=3, ip_family="dual")
async def test_faults_and_captures_in_both_families(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    addresses = await start_pods(cluster)

    async def latencies(name: str) -> list[int | None]:
        """Return the round-trip times from ``a`` in both families, in units of 100 ms."""
        found = []
        for address in addresses[name]:
            done = await cluster.exec("a", "ping", "-c", "1", "-W", "2", address)
            time = re.search(r"time=([\d.]+) ms", done.stdout)
            found.append(time and round(float(time[1]) / 100))
        return found

    # Neighbor discovery is as exempt as ARP, or the pod would not find its gateway.
    async with cluster.cut("a", "node-0"):
        assert await latencies("far") == [0, 0]
        assert await latencies("near") == [None, None]
    for sides, affected in (
        (("node-0", "node-1"), "far"),
        (("a", "far"), "far"),
        (("a", "near"), "near"),
        (("a", "node-1"), "far"),
        (("far",), "far"),
    ):
        async with cluster.cut(*sides):
            assert await latencies(affected) == [None, None], sides
            assert await latencies("third") == [0, 0], sides
        await asyncio.sleep(5)
        assert await latencies(affected) == [0, 0], sides
        async with cluster.impair(*sides, delay=0.1):
            assert await latencies(affected) == [2, 2], sides

    far = addresses["far"][1]
    async with cluster.capture("far") as packets:
        await latencies("far")
    request = f"IP6 {addresses['a'][1]} > {far}: ICMP6, echo request"
    assert any(str(each).startswith(request) for each in packets)

    server = asyncio.create_task(cluster.exec("far", "sh", "-c", "sleep 20 | nc -l -p 80"))
    await asyncio.sleep(1)
    client = asyncio.create_task(cluster.exec("a", "sh", "-c", f"sleep 20 | nc {far} 80"))
    await asyncio.sleep(1)
    assert await cluster.reset("a", "far") == 1
    await asyncio.gather(server, client)
