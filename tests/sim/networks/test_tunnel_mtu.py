"""Tunnels whose outer path has a narrow link; the pings' output is that of Linux 6.1."""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

pytestmark = pytest.mark.slow

SIZE = 100_000


class Scene(NamedTuple):
    """A client on node-0, and behind the narrow link a server on node-1, which echoes."""

    cluster: podwire.Cluster
    address: str

    async def sh(self, on: str, line: str) -> str:
        return (await self.cluster.exec(on, "sh", "-c", line)).stdout

    async def ping(self, options: str) -> str:
        return await self.sh("client", f"ping -W 1 -s 1380 {options} {self.address}")

    async def route(self, on: str) -> str:
        return await self.sh(on, f"ip route get {self.address}")

    async def transfer(self) -> None:
        reader, writer = await self.cluster.network("client").open_connection(self.address, 7)
        with contextlib.closing(writer):
            writer.write(bytes(SIZE))
            await asyncio.wait_for(reader.readexactly(SIZE), 5)


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
        writer.write(await reader.readexactly(SIZE))


async def create_pod(cluster: podwire.Cluster, name: str, node: int) -> None:
    overrides = json.dumps({"spec": {"nodeName": f"node-{node}"}})
    run = "kubectl", "run", name, "--image", "nicolaka/netshoot", "--overrides", overrides
    await cluster.exec("node-0", *run, "--command", "--", "sleep", "infinity")
    await cluster.wait(f"pod/{name}")


@contextlib.asynccontextmanager
async def started(network: str, mtu: int, nodes: int = 2, **options: Any) -> AsyncIterator[Scene]:
    near = ["node-0", *(f"node-{number}" for number in range(2, nodes))]
    links = [[*near, "r1"], ["node-1", "r2"], {"ends": ["r1", "r2"], "mtu": mtu}]
    file = {"network": network, "nodes": nodes, "routers": ["r1", "r2"], "links": links}
    async with podwire.Cluster(file, dns=False, time="virtual", **options) as cluster:
        await create_pod(cluster, "client", 0)
        await create_pod(cluster, "server", 1)
        address = (await cluster.get("pod/server"))["status"]["podIP"]
        scene = Scene(cluster, address)
        await cluster.until(lambda: scene.ping("-c 1 -s 8"), lambda text: " 1 received" in text)
        with contextlib.closing(await cluster.network("server").start_server(echo, address, 7)):
            yield scene


def test_ip_in_ip_reports_the_mtu_of_the_outer_path() -> None:
    async def main() -> None:
        async with started("calico", 1400) as scene:
            assert await scene.cluster.diagnose() == []
            report = "icmp_seq=2 Frag needed and DF set (mtu = 1380)"
            assert report in await scene.ping("-c 2 -M do")
            assert " mtu 1380" in await scene.route("client")
            assert " mtu 1380" in await scene.route("node-0")
            assert " 2 received" in await scene.ping("-c 2 -M dont")
            await scene.transfer()

    podwire.run(main, time="virtual", seed=1)


def test_a_firewall_that_drops_the_report_makes_a_black_hole() -> None:
    async def main() -> None:
        async with started("calico", 1400) as scene:
            await scene.sh("node-0", "iptables -I OUTPUT -p icmp --icmp-type 3/4 -j DROP")
            with pytest.raises(TimeoutError):
                await scene.transfer()
            text = str(await scene.cluster.trace("client", f"{scene.address}:7"))
            assert "Packets over 1380 bytes are dropped at node-0's tunl0 (the path to" in text
            assert "node-0's firewall drops the ICMP error" in text

    podwire.run(main, time="virtual", seed=1)


def test_the_report_reaches_the_client_of_a_masqueraded_connection() -> None:
    async def main() -> None:
        async with started("calico", 1400, nodes=3) as scene:
            expose = "kubectl expose pod server --port 7 --type NodePort"
            await scene.sh("node-0", expose)
            port = (await scene.cluster.get("service/server"))["spec"]["ports"][0]["nodePort"]
            await scene.cluster.until(
                lambda: scene.sh("node-0", "iptables -t nat -S"),
                lambda text: "DNAT" in text and f"{scene.address}:7" in text,
            )
            send = f"head -c {SIZE} /dev/zero | nc -w 5 172.24.0.11 {port} | wc -c"
            assert int(await scene.sh("node-2", send)) == SIZE
            assert " mtu 1380" in await scene.sh("node-2", "ip route get 172.24.0.11")

    podwire.run(main, time="virtual", seed=1)


def test_a_relay_reports_the_mtu_of_its_onward_path() -> None:
    async def main() -> None:
        async with started("gossip", 1280, nodes=3) as scene:
            cluster = scene.cluster
            async with cluster.cut("node-0", "node-1"):
                await cluster.until(
                    lambda: scene.route("node-0"), lambda text: "via 172.24.0.12 " in text
                )
                await cluster.until(
                    lambda: scene.ping("-c 1 -s 8"), lambda text: " 1 received" in text
                )
                await scene.transfer()
                assert " mtu 1260" in await scene.route("client")
                assert " mtu 1260" in await scene.route("node-2")
                assert "Cause" not in str(await cluster.trace("client", f"{scene.address}:7"))

    podwire.run(main, time="virtual", seed=1)


def test_gossip_takes_no_reported_mtu_for_a_black_hole() -> None:
    async def main() -> None:
        async with started("gossip", 1400) as scene:
            # Requests without responses make the node test the link.
            await scene.sh("node-1", "iptables -I FORWARD -p icmp -j DROP")
            await scene.ping("-i 0.05 -c 200 -s 8")
            assert "no-large-packets" not in await scene.sh("node-0", "serf members")
            assert " mtu 1400" in await scene.sh("node-0", "ip route get 172.24.1.11")

    podwire.run(main, time="virtual", seed=1)


def test_vxlan_over_ipv6_reports_the_third_packet() -> None:
    async def main() -> None:
        async with started("flannel", 1400, ip_family="ipv6") as scene:
            assert await scene.cluster.diagnose() == []
            assert "icmp_seq=3 Packet too big: mtu=1330" in await scene.ping("-c 3 -M do")
            await scene.transfer()

    podwire.run(main, time="virtual", seed=1)


def test_vxlan_over_ipv6_is_a_black_hole_if_it_leaves_less_than_1280() -> None:
    async def main() -> None:
        async with started("flannel", 1280, ip_family="ipv6") as scene:
            with pytest.raises(TimeoutError):
                await scene.transfer()
            text = str(await scene.cluster.trace("client", f"[{scene.address}]:7"))
            assert "Packets over 1210 bytes are dropped at node-0's flannel-v6.1" in text
            assert "Raise the link's MTU by 70 or more" in text
            await scene.sh("node-0", "ip link set eth0 mtu 1290")
            await scene.sh("r1", "ip link set eth1 mtu 1500")
            text = str(await scene.cluster.trace("client", f"[{scene.address}]:7"))
            assert "flannel-v6.1 (node-0's eth0 has MTU 1290 instead of 1500)" in text

    podwire.run(main, time="virtual", seed=1)
