"""Links between processes: several NICs, a router, and the management network."""

from __future__ import annotations

import asyncio
import urllib.request
from typing import TYPE_CHECKING

import pytest

import podwire

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

# flannel's packets pass r1.  The nodes also have two direct links.
CLUSTER = """\
nodes: [a, b]
routers: [{name: r1, bgp: false}]
links:
- [a, r1]
- [b, r1]
- {ends: [a, b], cidr: 10.9.1.0/24}
- {ends: [a, b], cidr: 10.9.2.0/24}
"""
WEB = """\
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: b, containers: [{name: nginx, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
"""


def test_packets_use_the_configured_links(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(CLUSTER)

    async def run() -> None:
        async with podwire.Cluster(file, dns=False) as cluster:

            async def sh(where: str, script: str) -> str:
                done = await cluster.exec(where, "sh", "-c", script)
                assert done.exit_code == 0, done
                return done.stdout

            await cluster.apply(WEB)
            ip = (await cluster.wait("pod/web"))["status"]["podIP"]
            await sh("r1", "ip route replace 172.24.0.0/24 dev eth0 mtu 1000")
            await sh("web", "seq 20000 > /usr/share/nginx/html/big")
            assert await sh("a", f"curl -s -m 30 {ip}/big | tail -n 1") == "20000\n"
            await sh("a", f"ping -c 1 -W 30 -s 1400 {ip}")

            url = await cluster.url("web")
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with await asyncio.to_thread(opener.open, url, timeout=30) as response:
                assert response.status == 200

            async with cluster.capture("b", "eth2") as packets:
                await sh("a", "ping -c 1 -W 30 10.9.1.12 && ping -c 1 -W 30 10.9.2.12")
            assert len(packets) == 2
            await sh("a", "ip link set eth2 down")
            async with asyncio.timeout(30):
                await sh("b", "until ip link show eth2 | grep NO-CARRIER; do sleep 0.05; done")
            assert "LOWER_UP" in await sh("b", "ip link show eth1")

    podwire.run(run)
