"""Gossip's detours around links that drop only large packets."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.generated.routing.pods.echoes import create_pod

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

pytestmark = pytest.mark.slow

SIZE = 50_000
REASON = "the direct link drops full-sized packets (an MTU black hole)"


class Scene:
    """A client, and a server on the last node, which echoes one transfer."""

    def __init__(self, cluster: podwire.Cluster, address: str) -> None:
        self.cluster = cluster
        self.address = address

    async def transfer(self, within_s: float) -> None:
        reader, writer = await self.cluster.network("client").open_connection(self.address, 7)
        with contextlib.closing(writer):
            writer.write(bytes(SIZE))
            await asyncio.wait_for(reader.readexactly(SIZE), within_s)

    async def ping(self, *options: str) -> str:
        return (await self.cluster.exec("client", "ping", "-q", *options, self.address)).stdout

    async def members(self) -> str:
        return (await self.cluster.exec("node-0", "serf", "members")).stdout

    async def watch(self, seconds: int) -> set[bool]:
        """Return, for all moments of a period, whether any node reports a problem."""
        seen = set()
        for _ in range(2 * seconds):
            members = await self.members()
            seen.add(members.count("links=") != members.count("links=ok"))
            await asyncio.sleep(0.5)
        return seen

    async def trace(self) -> str:
        host = f"[{self.address}]" if ":" in self.address else self.address
        return str(await self.cluster.trace("client", f"{host}:7"))


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
        writer.write(await reader.readexactly(SIZE))


@contextlib.asynccontextmanager
async def started(
    nodes: int = 3, *, client_node: int = 0, encryption: bool = False, **options: Any
) -> AsyncIterator[Scene]:
    file = {"network": {"type": "gossip", "encryption": encryption}}
    async with podwire.Cluster(file, nodes=nodes, dns=False, time="virtual", **options) as cluster:
        await create_pod(cluster, "client", client_node)
        await create_pod(cluster, "server", nodes - 1)
        address = (await cluster.get("pod/server"))["status"]["podIPs"][-1]["ip"]
        with contextlib.closing(await cluster.network("server").start_server(echo, address, 7)):
            yield Scene(cluster, address)


@pytest.mark.parametrize(
    ("options", "within_s"),
    [({}, 4), ({"ip_family": "dual", "encryption": True}, 4), ({"ip_family": "ipv6"}, 15)],
)
def test_a_black_hole_is_avoided_until_it_heals(options: dict[str, Any], within_s: float) -> None:
    async def main() -> None:
        async with started(**options) as scene:
            async with scene.cluster.impair("node-0", "node-2", mtu=1499):
                await scene.transfer(within_s)
                assert f"through node-1: {REASON}" in await scene.trace()
                assert await scene.watch(10) == {True}
            await asyncio.sleep(3)
            await scene.transfer(1)
            assert "node-1" not in await scene.trace()

    podwire.run(main, time="virtual", seed=1)


@pytest.mark.parametrize("ends", [("node-0", "node-2"), ("node-2", "node-0")])
def test_large_datagrams_are_rerouted_among_small_flows(ends: tuple[str, str]) -> None:
    async def main() -> None:
        async with started() as scene, scene.cluster.impair(*ends, mtu=1400, one_way=True):
            small = asyncio.create_task(scene.ping("-i", "0.02", "-c", "300"))
            await scene.ping("-i", "0.2", "-c", "15", "-s", "1450", "-W", "1")
            assert " 0% packet loss" in await scene.ping("-i", "0.2", "-c", "10", "-s", "1450")
            assert " 0% packet loss" in await small

    podwire.run(main, time="virtual", seed=1)


@pytest.mark.parametrize("after_s", [5.0, 5.3, 5.6])
def test_a_stalled_transfer_is_noticed_beside_an_older_flow(after_s: float) -> None:
    async def main() -> None:
        async with started() as scene, scene.cluster.impair("node-0", "node-2", mtu=1400):
            small = asyncio.create_task(scene.ping("-i", "0.02", "-c", "500"))
            await asyncio.sleep(after_s)
            await scene.transfer(4)
            assert " 0% packet loss" in await small

    podwire.run(main, time="virtual", seed=1)


def test_a_black_hole_under_a_one_way_flow_is_found_by_a_routine_test() -> None:
    async def main() -> None:
        async with started() as scene:
            rule = "FORWARD", "-p", "icmp", "-j", "DROP"
            await scene.cluster.exec("node-2", "iptables", "-I", *rule)
            flow = asyncio.create_task(scene.ping("-i", "0.1", "-c", "200", "-s", "1450"))
            assert await scene.watch(10) == {False}
            async with scene.cluster.impair("node-0", "node-2", mtu=1400):
                assert await scene.watch(9) == {False, True}
            await flow

    podwire.run(main, time="virtual", seed=1)


def test_a_black_hole_between_two_relays_is_avoided() -> None:
    async def main() -> None:
        async with started(6, client_node=2, topology="ring") as scene:
            cluster = scene.cluster
            assert "(node-5 → node-0 → node-1 → node-2)" in await scene.trace()
            async with cluster.impair("node-0", "node-1", mtu=1400):
                await scene.transfer(8)
                assert "(node-5 → node-4 → node-3 → node-2)" in await scene.trace()

    podwire.run(main, time="virtual", seed=1)


def test_small_packets_pass_while_every_path_has_a_black_hole() -> None:
    async def main() -> None:
        async with started() as scene:
            await scene.cluster.exec("node-2", "ip", "link", "set", "eth0", "mtu", "1400")
            small = asyncio.create_task(scene.ping("-i", "0.1", "-c", "100"))
            with pytest.raises(TimeoutError):
                await scene.transfer(10)
            assert " 0% packet loss" in await small
            assert "Packets over 1400 bytes are dropped at node-2's eth0" in await scene.trace()
            (finding,) = await scene.cluster.diagnose()
            assert finding.kind == "mtu"
            assert "no-large-packets" in await scene.members()

    podwire.run(main, time="virtual", seed=1)


def test_a_smaller_mtu_that_icmp_reports_is_no_black_hole() -> None:
    async def main() -> None:
        async with started() as scene:
            await scene.cluster.exec("node-0", "ip", "link", "set", "tunl0", "mtu", "1300")
            await scene.cluster.exec("node-2", "ip", "link", "set", "tunl0", "mtu", "1300")
            async with scene.cluster.impair("node-0", "node-2", mtu=1320, may_miss=True):
                await scene.transfer(1)
                assert await scene.watch(5) == {False}

    podwire.run(main, time="virtual", seed=1)


def test_a_tunnel_with_a_larger_mtu_than_the_pods_is_no_black_hole() -> None:
    async def main() -> None:
        async with started() as scene:
            await scene.cluster.exec("node-0", "ip", "link", "set", "tunl0", "mtu", "9000")
            await scene.transfer(1)
            assert await scene.watch(5) == {False}

    podwire.run(main, time="virtual", seed=1)


def test_a_black_hole_that_appears_later_is_found_before_the_next_routine_test() -> None:
    async def main() -> None:
        async with started() as scene:
            # Requests without responses make the link pass its first tests.
            rule = "FORWARD", "-p", "icmp", "-j", "DROP"
            await scene.cluster.exec("node-2", "iptables", "-I", *rule)
            await scene.ping("-i", "0.05", "-c", "120", "-W", "1")
            async with scene.cluster.impair("node-0", "node-2", mtu=1400):
                await scene.transfer(8)

    podwire.run(main, time="virtual", seed=1)


def test_bursts_of_tcp_keep_their_throughput_on_a_narrow_link() -> None:
    burst, received = 11_200, bytearray()  # 70 % of the link's rate

    async def receive(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(burst):
                received.extend(data)

    async def main() -> None:
        async with started() as scene, scene.cluster.impair("node-0", "node-2", rate="128kbit"):
            network = scene.cluster.network
            server = await network("server").start_server(receive, scene.address, 9)
            _, writer = await network("client").open_connection(scene.address, 9)
            with contextlib.closing(server), contextlib.closing(writer):
                for _ in range(6):
                    writer.write(bytes(burst))
                    await asyncio.sleep(1)
                assert len(received) == 6 * burst

    podwire.run(main, time="virtual", seed=1)


def test_padding_does_not_disturb_a_narrow_link() -> None:
    async def main() -> None:
        async with started() as scene, scene.cluster.impair("node-0", "node-2", rate="64kbit"):
            # Requests without responses keep the tests going.
            rule = "FORWARD", "-p", "icmp", "-j", "DROP"
            await scene.cluster.exec("node-2", "iptables", "-I", *rule)
            flow = asyncio.create_task(scene.ping("-i", "0.25", "-c", "100", "-W", "1"))
            assert await scene.watch(25) == {False}
            assert " 100% packet loss" in await flow

    podwire.run(main, time="virtual", seed=1)
