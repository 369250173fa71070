"""In virtual time, a machine that is slow, hangs or has crashed looks as it does with processes."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

import pytest

from podwire import Cluster, PodwireError
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import Awaitable

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=2, dns=False)]

CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "written"}}


async def seconds(work: Awaitable[object]) -> float:
    began = asyncio.get_running_loop().time()
    await work
    return asyncio.get_running_loop().time() - began


async def ping_ms(cluster: Cluster, source: str, target: str, *options: str) -> list[int]:
    done = await cluster.exec(source, "ping", "-W", "30", *options, target)
    return [round(float(each)) for each in re.findall(r"time=([\d.]+)", done.stdout)]


@pytest.mark.parametrize("slow", ["node-0", "node-1"])
async def test_a_slow_node_responds_between_its_pauses(podwire_cluster: Cluster, slow: str) -> None:
    cluster = podwire_cluster
    await ping_ms(cluster, "node-0", "node-1", "-c1")
    async with cluster.slow(slow, delay="1s"):
        # It runs from 1.0 to 1.1 s, and from 2.1 to 2.2 s.
        times = await ping_ms(cluster, "node-0", "node-1", "-c6", "-i0.35")
    assert times == pytest.approx([1000, 650, 300, 0, 700, 350], abs=5)
    assert await ping_ms(cluster, "node-0", "node-1", "-c6", "-i0.35") == [0] * 6


@pytest.mark.parametrize("server", ["controlplane", "etcd"])
async def test_a_slow_server_delays_a_write_once(podwire_cluster: Cluster, server: str) -> None:
    async with podwire_cluster.slow(server, delay="2s"):
        assert 2 <= await seconds(podwire_cluster.apply(CONFIG_MAP)) < 2.1


@pytest.mark.parametrize("kind", ["hang", "slow"])
async def test_waiting_packets_are_answered_at_healing(podwire_cluster: Cluster, kind: str) -> None:
    cluster = podwire_cluster
    await ping_ms(cluster, "node-0", "node-1", "-c1")
    async with cluster.hang("node-1") if kind == "hang" else cluster.slow("node-1", delay=60):
        pings = asyncio.create_task(ping_ms(cluster, "node-0", "node-1", "-c3"))
        await asyncio.sleep(3)
    assert await pings == pytest.approx([3000, 2000, 1000], abs=5)


async def test_probes_restart_no_container_while_its_node_hangs(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    probe = {"httpGet": {"port": 80}, "periodSeconds": 2}
    web = pod("web", "node-1", container={"livenessProbe": probe}, terminationGracePeriodSeconds=1)
    await cluster.apply(web)
    await cluster.wait("pod/web")
    async with cluster.hang("node-1"):
        await asyncio.sleep(30)
    await asyncio.sleep(30)
    assert (await cluster.get("pod/web"))["status"]["containerStatuses"][0]["restartCount"] == 0
    await cluster.apply(pod("later", "node-1"))
    await cluster.wait("pod/later")


async def test_a_crashed_server_refuses_connections(podwire_cluster: Cluster) -> None:
    async with podwire_cluster.crash("controlplane"):
        await asyncio.sleep(1)
        with pytest.raises(PodwireError, match="Cannot connect"):
            async with asyncio.timeout(5):
                await podwire_cluster.apply(CONFIG_MAP)
    await podwire_cluster.apply(CONFIG_MAP)
