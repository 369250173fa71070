"""A client outside the cluster reaches a LoadBalancer address by ARP, also after a failover."""

from __future__ import annotations

import asyncio
import hashlib
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import httpx
import pytest

import podwire
from podwire.emulator.kube.client.announcements import announcing_node
from podwire.emulator.net.addr import format_mac, parse_ip
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from pathlib import Path

ADDRESS = "172.17.7.129"
FIRST, SECOND, THIRD = sorted(
    ("node-0", "node-1", "node-2"),
    key=lambda name: hashlib.sha256(f"{name}#{ADDRESS}".encode()).digest(),
)
CLUSTER = "{network: NETWORK, clients: 1, loadBalancerMode: l2, timings: {notReadyAfter: 4s}}"
POD = pod("web", THIRD, image="traefik/whoami")


def fetch_from_host(name: str) -> str:
    """Request the host URL that ``podwire status`` shows for the Service."""
    command = (sys.executable, "-m", "podwire", "status", "--name", name)
    url = subprocess.check_output(command, text=True).partition(f"{ADDRESS}:80: ")[2].split()[0]
    return httpx.get(url, timeout=30, trust_env=False).text


async def scenario(cluster: podwire.Cluster, time: str) -> None:
    async def client(*argv: str) -> str:
        return (await cluster.exec("client-0", *argv)).stdout

    async def until_owned_by(node: str) -> None:
        async def is_owner() -> bool:
            return dict((await cluster.topology()).floating).get(parse_ip(ADDRESS), "") == node

        await cluster.until(is_owner, timeout=60)
        assert announcing_node(await cluster.get("service/web")) == node

    async def until_cached(node: str) -> None:
        mac = format_mac((await cluster.topology()).by_name[node].nic.mac)

        async def is_cached() -> bool:
            return mac in await client("ip", "neigh", "show", ADDRESS)

        await cluster.until(is_cached, timeout=60)

    await cluster.apply([POD, service(type="LoadBalancer")])
    await until_owned_by(FIRST)
    await cluster.wait("service/web", "served")
    assert "Hostname: web" in await client("curl", "-s", ADDRESS)
    await until_cached(FIRST)
    assert ADDRESS not in (await cluster.exec(FIRST, "ip", "addr")).stdout

    async with cluster.poweroff(FIRST):
        # Gratuitous ARP updates the cache, although the client sends nothing.
        await until_cached(SECOND)
        await until_owned_by(SECOND)
        assert "Hostname: web" in await client("curl", "-s", ADDRESS)

    await cluster.apply(service(type="LoadBalancer", externalTrafficPolicy="Local"))
    await until_owned_by(THIRD)
    await until_cached(THIRD)
    await cluster.wait("service/web", "served")
    own = (await client("hostname", "-i")).split()[0]
    assert f"RemoteAddr: {own}:" in await client("curl", "-s", ADDRESS)

    if time == "real":
        assert "Hostname: web" in await asyncio.to_thread(fetch_from_host, cluster.name)

    await cluster.delete("pod/web")
    await until_owned_by("")
    assert (await cluster.exec("client-0", "arping", "-c", "1", "-w", "1", ADDRESS)).exit_code == 1


@pytest.mark.thorough("flannel-virtual", "calico-virtual", "weave-virtual")
@pytest.mark.parametrize(
    ("network", "time"),
    [
        pytest.param("flannel", "real", marks=pytest.mark.e2e),
        *((network, "virtual") for network in ("flannel", "calico", "gossip", "weave")),
    ],
)
def test_the_address_moves_to_the_next_node(network: str, time: Any, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(CLUSTER.replace("NETWORK", network))

    async def main() -> None:
        async with podwire.Cluster(file, time=time) as cluster:
            await scenario(cluster, time)

    podwire.run(main, time=time)


def test_bgp_mode_is_rejected_without_routers(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("loadBalancerMode: bgp")
    with pytest.raises(podwire.UsageError, match="loadBalancerMode: bgp needs a router"):
        podwire.Cluster(file, time="virtual")
