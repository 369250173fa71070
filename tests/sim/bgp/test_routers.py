"""The routers' BGP in virtual time: convergence, failures, and sessions with nodes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.sim.bgp.test_service_addresses import balancer, whoami_on
from tests.support.cluster.daemon_faults import sh

if TYPE_CHECKING:
    from podwire import Cluster

HERE = Path(__file__).parent
SPINES = ["172.23.0.0", "172.23.1.0"]


async def next_hops(cluster: Cluster, router: str, prefix: str) -> list[str]:
    words = (await sh(cluster, f"ip route show {prefix}", router)).split()
    return [words[at + 1] for at, word in enumerate(words) if word == "via"]


async def until_hops(cluster: Cluster, router: str, prefix: str, wanted: list[str]) -> float:
    """Return how long it took."""
    clock = asyncio.get_running_loop().time
    began_at = clock()
    async with asyncio.timeout(60):
        while await next_hops(cluster, router, prefix) != wanted:
            await asyncio.sleep(0.2)
    return clock() - began_at


@pytest.mark.podwire(racks=2, nodes=2, time="virtual", dns=False)
async def test_routers_recover_from_failures(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster

    async def until(wanted: list[str]) -> float:
        return await until_hops(cluster, "tor-0", "172.20.1.0/24", wanted)

    assert await next_hops(cluster, "tor-0", "172.20.1.0/24") == SPINES
    # It makes the nodes connect to their routers.
    await cluster.apply([whoami_on("node-1"), balancer()])
    await sh(
        cluster, "echo this is not the OPEN of a BGP speaker | nc -w1 172.20.1.1 179", "spine-0"
    )
    await asyncio.sleep(5)
    # Two spines and the node's speaker.
    protocols = await sh(cluster, "birdc show protocols", "tor-1")
    assert protocols.count("BGP") == protocols.count("Established") == 3

    async with cluster.cut("tor-0", "spine-0"):
        assert 6 <= await until(SPINES[1:]) <= 9.5
    await until(SPINES)

    await sh(cluster, "ip link set eth0 down", "spine-0")
    await asyncio.sleep(0.5)
    assert "Error: Link down" in await sh(cluster, "birdc show protocols spine_0", "tor-0")
    assert await next_hops(cluster, "tor-0", "172.20.1.0/24") == SPINES[1:]
    await sh(cluster, "ip link set eth0 up", "spine-0")
    assert await until(SPINES) < 3

    static = "172.20.1.0/24 via 172.23.1.0 dev eth2"
    assert "File exists" in await sh(cluster, f"ip route add {static} 2>&1", "tor-0")
    # BGP's route changes before the next scan of the kernel's table.
    for change in ("true", "birdc restart spine_0", "birdc restart all", "systemctl restart bird"):
        await sh(cluster, f"ip route replace {static}; {change}", "tor-0")
        await asyncio.sleep(10)
        assert (await sh(cluster, "ip route show 172.20.1.0/24", "tor-0")).strip() == static
        await sh(cluster, "ip route del 172.20.1.0/24", "tor-0")
        assert await until(SPINES) < 2.5

    await sh(cluster, "ip link set eth0 down; sleep 15; ip link set eth0 up", "tor-1")
    async with asyncio.timeout(300):
        while (await sh(cluster, "birdc show protocols", "tor-1")).count("Established") < 3:
            await asyncio.sleep(2)

    for fault in (cluster.crash, cluster.poweroff, cluster.hang):
        async with fault("spine-1"):
            await until(SPINES[:1])
        await until(SPINES)

    # A killed bird leaves its routes in the kernel, and a stopped one removes them.
    async with cluster.crash("spine-0/bird"):
        await until(SPINES[1:])
        assert await next_hops(cluster, "spine-0", "172.20.1.0/24") == ["172.23.0.3"]
        refused = await sh(cluster, "birdc show status 2>&1", "spine-0")
        assert "(/run/bird/bird.ctl): Connection refused" in refused
    await until(SPINES)
    await sh(cluster, "systemctl stop bird", "spine-0")
    assert await until(SPINES[1:]) < 1
    assert await next_hops(cluster, "spine-0", "172.20.1.0/24") == []
    await sh(cluster, "systemctl start bird", "spine-0")
    await until(SPINES)
    assert "BGP session up" in await sh(cluster, "journalctl -u bird", "spine-0")


@pytest.mark.podwire(file=HERE / "racks-with-bfd.yaml", time="virtual", dns=False)
async def test_bfd_detects_a_cut_uplink(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await asyncio.sleep(3)
    assert (await sh(cluster, "birdc show bfd sessions", "tor-0")).count(" Up ") == 3
    async with cluster.cut("tor-0", "spine-0"):
        assert await until_hops(cluster, "tor-0", "172.20.1.0/24", SPINES[1:]) < 1


@pytest.mark.podwire(file=HERE / "one-as.yaml", time="virtual", dns=False)
async def test_one_as_and_static_routes(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    # The start has waited for the slow link, and the triangle's longer path is not merged.
    assert await next_hops(cluster, "r4", "10.1.0.0/24") == ["10.0.34.0"]
    assert await next_hops(cluster, "r2", "10.1.0.0/24") == ["10.0.12.0"]
    async with cluster.cut("r1", "r2"):
        await until_hops(cluster, "r2", "10.1.0.0/24", ["10.0.23.1"])

    assert "0 loaded units" in await sh(cluster, "systemctl list-units", "r5")
    ping = "ping -c1 -W1 10.5.0.11"
    assert " 0% packet loss" not in await sh(cluster, ping, "node-0")
    await sh(cluster, "ip route add 10.5.0.0/24 via 10.0.15.1", "r1")
    await sh(cluster, "ip route add default via 10.0.15.0", "r5")
    await asyncio.sleep(5)
    assert "ttl=62" in await sh(cluster, ping, "node-0")
