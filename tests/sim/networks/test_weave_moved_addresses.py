"""Pods whose IP or MAC address was last used on another node."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

import podwire
from tests.support.builders import pod

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

NET_ADMIN = {"securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}}


async def start(cluster: podwire.Cluster, name: str, node: str) -> str:
    """Start a pod, and return its address."""
    await cluster.apply(pod(name, node, image="nginx:alpine", container=NET_ADMIN))
    return (await cluster.wait(f"pod/{name}"))["status"]["podIP"]


async def delete(cluster: podwire.Cluster, name: str) -> None:
    await cluster.delete(f"pod/{name}")
    await cluster.wait(f"pod/{name}", "delete")


async def ping(cluster: podwire.Cluster, source: str, ip: str) -> bool:
    return (await cluster.exec(source, "ping", "-c", "1", "-W", "1", ip)).exit_code == 0


def test_an_ip_address_can_move_and_a_moved_mac_address_is_explained(tmp_path: Path) -> None:
    # Six addresses: two bridges, the client and three more pods.
    file = tmp_path / "cluster.yaml"
    file.write_text("{nodes: 2, network: {type: weave, podCIDR: 10.32.0.0/29}}")

    async def scenario() -> None:
        async with podwire.Cluster(file, dns=False, time="virtual") as cluster:
            client = await start(cluster, "client", "node-0")
            ip = await start(cluster, "old", "node-0")
            for name in ("first", "second"):
                await start(cluster, name, "node-1")
            assert await ping(cluster, "first", ip)
            assert await ping(cluster, "client", ip)
            link = (await cluster.exec("old", "ip", "link", "show", "eth0")).stdout
            mac = link.partition("link/ether")[2].split()[0]
            await delete(cluster, "old")
            assert await start(cluster, "new", "node-1") == ip
            assert await ping(cluster, "client", ip)

            await cluster.exec("new", "ip", "link", "set", "eth0", "address", mac)
            finding, *_ = await cluster.diagnose()
            assert f"MAC address {mac} on node-0" in finding.cause
            assert finding.remedy.endswith("node-1 -- systemctl restart weave")
            # Without this entry, only its ARP request would reach the router.
            add_entry = f"ip neigh replace {client} lladdr 02:00:00:00:00:01 dev eth0"
            await cluster.exec("new", *add_entry.split())
            trace = await cluster.trace("new", client)
            assert f"dropped: weave knows the source {mac}" in str(trace)

    podwire.run(scenario, time="virtual")
