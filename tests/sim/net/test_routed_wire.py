"""The links of a routed cluster, with static routes so that no BGP speaker takes part."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

# r1 and r2 have two links.
CLUSTER = """\
nodes: [a, b, c]
routers: [{name: r1, bgp: false}, {name: r2, bgp: false}]
links:
- {ends: [a, b, r1], cidr: 10.9.1.0/24}
- {ends: [c, r2], cidr: 10.9.2.0/24}
- {ends: [r1, r2], cidr: 10.9.3.0/31, delay: 20ms, mtu: 1400}
- {ends: [r1, r2], cidr: 10.9.4.0/31}
"""
A, B, C = "10.9.1.11", "10.9.1.12", "10.9.2.11"


class Shells:
    def __init__(self, cluster: podwire.Cluster) -> None:
        self.cluster = cluster

    async def sh(self, where: str, script: str) -> str:
        done = await self.cluster.exec(where, "sh", "-c", script)
        return done.stdout + done.stderr

    async def rtt_ms(self, where: str, arguments: str) -> float | None:
        """The time of the last of three pings, after ARP; None if it is lost."""
        text = await self.sh(where, f"ping -c 3 -i 1.1 -W 1 {arguments}")
        found = re.findall(r"seq=3 .*time=([0-9.]+)", text)
        return round(float(found[0]), -1) if found else None

    async def route(self, link: str) -> None:
        await self.sh("r1", f"ip route replace 10.9.2.0/24 via 10.9.{link}.1")
        await self.sh("r2", f"ip route replace 10.9.1.0/24 via 10.9.{link}.0")

    async def pod_on(self, node: str) -> str:
        container = {"name": "c", "image": "nicolaka/netshoot", "command": ["sleep", "infinity"]}
        spec = {"nodeName": node, "containers": [container]}
        meta = {"name": f"on-{node}"}
        await self.cluster.apply(
            {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}
        )
        return str((await self.cluster.wait(f"pod/on-{node}"))["status"]["podIP"])


async def forwarding(net: Shells) -> None:
    assert "Destination Net Unreachable" in await net.sh("a", f"ping -c 1 {C}")
    await net.route("3")
    assert await net.rtt_ms("a", C) == 40
    hops = re.findall(r"^ *\d +(\S+)", await net.sh("a", f"traceroute -n {C}"), re.MULTILINE)
    assert hops == ["10.9.1.1", "10.9.3.1", C]
    assert re.search(
        r"From 10.9.1.1 .*mtu = 1400", await net.sh("a", f"ping -c 1 -M do -s 1400 {C}")
    )
    await net.route("4")
    async with net.cluster.capture("r2", "eth2") as packets:
        assert await net.rtt_ms("a", C) == 0
    assert len(packets) == 6
    await net.pod_on("a")
    assert await net.rtt_ms("on-a", await net.pod_on("c")) == 0


async def management(net: Shells) -> None:
    async with net.cluster.poweroff("r1"):
        await net.sh("b", "ip link set eth0 down")
        assert "ok" in await net.sh("b", "curl -sk -m 5 https://172.17.4.101:6443/healthz")
        await net.pod_on("a")
        assert "ok" in await net.sh("on-a", "curl -sk -m 5 https://10.3.0.1/healthz")
        assert C in await net.sh("r2", "nslookup c")
    async with net.cluster.cut("c", "controlplane"):
        assert await net.rtt_ms("c", "172.17.4.101") is None
        assert await net.rtt_ms("c", "10.9.2.1") == 0
    assert await net.rtt_ms("a", "10.9.1.1") == 0


async def carrier(net: Shells) -> None:
    await net.route("4")
    async with net.cluster.cut("r1", "r2"):
        assert "LOWER_UP" in await net.sh("r1", "ip link show eth2")
    await net.sh("r2", "ip link set eth2 down")
    await asyncio.sleep(0.1)
    assert "NO-CARRIER" in await net.sh("r1", "ip link show eth2")
    assert "linkdown" in await net.sh("r1", "ip route show 10.9.2.0/24")
    assert await net.rtt_ms("r1", "10.9.3.1") == 40
    async with net.cluster.crash("r1"):
        pass
    await asyncio.sleep(2)
    assert "NO-CARRIER" in await net.sh("r1", "ip link show eth2")
    await net.sh("r2", "ip link set eth2 up")
    assert await net.rtt_ms("r1", "10.9.4.1") == 0
    await net.sh("a", "ip link set eth0 down")
    await asyncio.sleep(2)
    assert "LOWER_UP" in await net.sh("r1", "ip link show eth0")


async def faults(net: Shells) -> None:
    cluster = net.cluster
    await net.route("4")
    # Pods' packets cross the routers without a tunnel.
    near, far = await net.pod_on("a"), await net.pod_on("c")
    await net.sh("a", f"ip route add {far} via 10.9.1.1")
    await net.sh("c", f"ip route add {near} via 10.9.2.1")
    await net.sh("r1", f"ip route add {near} via {A}; ip route add {far} via 10.9.4.1")
    await net.sh("r2", f"ip route add {far} via {C}; ip route add {near} via 10.9.4.0")

    async def times() -> list[float | None]:
        paths = (("a", C), ("on-a", far), ("b", C), ("a", B))
        return [await net.rtt_ms(*path) for path in paths]

    async with cluster.cut("a", "c"):
        assert await times() == [None, None, 0, 0]
    async with cluster.impair("a", "c", delay=0.05):
        assert await times() == [100, 100, 0, 0]
    async with cluster.impair("c", "a", delay=0.05, one_way=True):
        assert await times() == [50, 50, 0, 0]
    async with cluster.impair("a", delay=0.05):
        assert await times() == [100, 100, 0, 100]
    async with cluster.cut("a,c"):
        assert await times() == [0, 0, None, None]
    async with cluster.cut("a", "r1"):
        assert await times() == [None, None, 0, 0]
    async with cluster.impair("r1", "r2", delay=0.05):
        assert await times() == [100, 100, 100, 0]
    async with cluster.impair("a,b,r1", "c,r2", delay=0.05):
        assert await times() == [100, 100, 100, 0]
    async with cluster.hang("r2"):
        assert await times() == [None, None, None, 0]
    assert await times() == [0, 0, 0, 0]


@pytest.mark.parametrize("scenario", [forwarding, management, carrier, faults])
def test_the_wire(scenario: Callable[[Shells], Awaitable[None]], tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(CLUSTER)

    async def run() -> None:
        async with podwire.Cluster(file, time="virtual", dns=False) as cluster:
            await scenario(Shells(cluster))

    podwire.run(run, time="virtual")


RACKS = """\
racks: 2
nodes: 2
controlPlane: {ip: 172.20.0.11}
"""


def test_equal_paths_and_a_control_plane_behind_routers(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(RACKS)

    async def run() -> None:
        async with podwire.Cluster(file, time="virtual", dns=False) as cluster:
            sh = Shells(cluster).sh
            # A router replies from the interface that the hash selects.
            texts = [await sh("node-0", "sleep 6; traceroute -n 172.20.1.11") for _ in range(4)]
            uplinks = {*re.findall(r"172\.23\.[01]\.\d", "".join(texts))}
            assert uplinks == {"172.23.0.0", "172.23.1.0", "172.23.0.3", "172.23.1.3"}
            # Two routers do not make the same choices.
            get = "ip route get 10.7.0.$n from 172.20.0.99 iif eth0"
            script = f"for n in $(seq 20 40); do {get}; done | grep -o 'eth[12]'"
            route = "ip route add 10.7.0.0/24 nexthop dev eth1 nexthop dev eth2"
            choices = [await sh(tor, f"{route}; {script}") for tor in ("tor-0", "tor-1")]
            assert choices[0] != choices[1]

            await Shells(cluster).pod_on("node-1")
            healthz = "curl -sk -m 5 https://10.3.0.1/healthz"
            assert await sh("on-node-1", healthz) == "ok"
            async with cluster.cut("tor-0", "spine-0,spine-1"):
                assert await sh("on-node-1", healthz) != "ok"
                await asyncio.sleep(90)
                conditions = (await cluster.get("node/node-1"))["status"]["conditions"]
                assert {each["type"]: each["status"] for each in conditions}["Ready"] == "Unknown"

    podwire.run(run, time="virtual")


def test_nodes_without_a_router(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("nodes: [a, b]\nlinks:\n- {ends: [a, b], mtu: 9000, rate: 1mbit}\n")

    async def run() -> None:
        async with podwire.Cluster(file, time="virtual", dns=False) as cluster:
            net = Shells(cluster)
            await net.pod_on("a")
            # 8,000 bytes take 64 ms in each direction.
            assert await net.rtt_ms("on-a", f"-M do -s 8000 {await net.pod_on('b')}") == 130

    podwire.run(run, time="virtual")
