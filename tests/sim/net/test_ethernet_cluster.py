"""Ethernet between the nodes of a whole cluster, as users see it in their shells."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

import pytest

import podwire

if TYPE_CHECKING:
    from pathlib import Path

CLUSTER = """\
controlPlane: {ip: 172.17.4.201}
nodeNetwork: {cidr: 172.17.0.0/16, gateway: 172.17.4.1}
nodes:
- {name: a, ip: 172.17.4.201/24}
- {name: b, ip: 172.17.4.202/24}
- {name: c, ip: 172.17.4.203/24}
- {name: far, ip: 172.17.5.11/24}
"""
B, VIP = "172.17.4.202", "172.17.4.250"


async def scenario(cluster: podwire.Cluster) -> None:
    async def sh(node: str, script: str) -> str:
        return (await cluster.exec(node, "sh", "-c", script)).stdout

    async def reaches(node: str, arguments: str) -> bool:
        return " 1 received" in await sh(node, f"ping -c 1 -W 0.9 {arguments}")

    # The first packet does not wait for a second request.
    assert await reaches("c", B)
    assert "02:42:ac:11:04:cb" in await sh("b", "ip neigh show 172.17.4.203")

    await sh("b", f"ip addr add {VIP}/24 dev eth0")
    assert await reaches("a", VIP)
    assert await reaches("far", VIP)
    assert "Received 0" in await sh("far", f"arping -c 1 -I eth0 {VIP}")
    await sh("c", f"ip addr add {VIP}/24 dev eth0")
    assert "Received 2" in await sh("a", f"arping -c 1 {VIP}")
    await sh("b", f"ip addr del {VIP}/24 dev eth0")
    await sh("c", f"arping -U -c 1 {VIP}")
    assert "02:42:ac:11:04:cb" in await sh("a", f"ip neigh show {VIP}")

    for near, far in (("a", "c"), ("c", "a")):
        async with cluster.cut(near, far, one_way=True):
            assert "Received 0" in await sh("a", f"arping -c 1 {VIP}")
    async with cluster.impair("a", "c", delay=0.1):
        (rtt_ms,) = re.findall(r"([0-9.]+)ms", await sh("a", f"arping -c 1 {VIP}"))
        assert 200 <= float(rtt_ms) < 210

    async with cluster.mtu("b", 1400):
        assert await reaches("c", f"-s 1372 {B}")
        assert not await reaches("c", f"-s 1373 {B}")

    await sh("b", "ip link set eth0 address 02:00:00:00:00:77")
    assert not await reaches("c", B)
    await sh("b", f"arping -A -c 1 {B}")
    assert await reaches("c", B)
    assert await reaches("far", B)
    # The API server stays reachable from the new MAC address, and while its node is down.
    await sh("a", "ip link set eth0 down")
    await asyncio.sleep(120)
    assert "ok" in await sh("b", "curl -sk -m 5 https://172.17.4.201:6443/healthz")
    assert not await reaches("b", "172.17.4.201")


@pytest.mark.slow
def test_addresses_mtus_and_faults_behave_as_on_a_real_segment(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(CLUSTER)

    async def run() -> None:
        async with podwire.Cluster(file, dns=False, time="virtual") as cluster:
            await scenario(cluster)

    podwire.run(run, time="virtual")
