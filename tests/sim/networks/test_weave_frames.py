"""Nodes with emulated kernels whose bridges the mesh joins to one segment."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.weave.core.mesh.mesh import Mesh
from podwire.agents.weave.core.mesh.settings import MeshSettings
from podwire.agents.weave.node.daemon import MeshDaemon
from podwire.agents.weave.node.node_addresses import NodeAddresses
from podwire.emulator.net.addr import Prefix, format_mac, parse_ip
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.sim.world import World, simulate
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.wire.vxlan import PORT_LINUX
from tests.support.net.plugged_kernels import Segment

if TYPE_CHECKING:
    from podwire.agents.weave.core.mesh.events import Event

NODES = Prefix.parse("172.17.4.0/24")
PODS = Prefix.parse("10.32.0.0/12")


class Node:
    """A kernel, a bridge with an address of the pods' network, and a peer behind it."""

    def __init__(
        self, world: World, segment: Segment, number: int, settings: MeshSettings, mtu: int
    ) -> None:
        self.host = world.host(f"node-{number}", self.address(number))
        self.number = number
        self.events: list[Event] = []
        rng = world.rng("node", str(number))
        self.kernel = Kernel(f"node-{number}", clock=world.loop.time, rng=rng)
        root = self.kernel.root
        root.link_add("eth0", "underlay", mac=bytes((2, 0, 0, 0, 0, number)), vxlan_port=PORT_LINUX)
        root.link_set("eth0", up=True)
        root.addr_add("eth0", parse_ip(self.address(number)), NODES.length)
        segment.plug(self.host, self.kernel, parse_ip(self.address(number)))
        name = 0x020000001000 + number
        root.link_add("weave", "bridge", mac=name.to_bytes(6, "big"), mtu=mtu)
        root.link_add("vethwe-bridge", "tap", mtu=mtu)
        root.link_set("vethwe-bridge", up=True, master="weave")
        root.link_set("weave", up=True)
        root.addr_add("weave", parse_ip(self.pod_ip), PODS.length)
        self.network = StackNetwork(root, world.loop)
        # The real addresses that peers advertise, which are unreachable here.
        nodes = [(f"127.9.0.{each}", self.address(each)) for each in range(1, 10)]
        addresses = NodeAddresses(f"127.9.0.{number}", nodes)
        self.mesh = Mesh(
            name,
            f"node-{number}",
            settings,
            rng=rng,
            new_key=lambda: rng.randbytes(32),
            now=world.loop.time(),
            shown_address=addresses.shown,
            can_connect=addresses.can_connect,
        )
        self.daemon = MeshDaemon(
            self.mesh, self.network, addresses, self.address(number), self.events.append
        )
        self.daemon.attach(root.device("vethwe-bridge"))  # type: ignore[arg-type]  # a tap
        self.host.spawn(self.daemon.run(lambda: None), name="weave")

    @staticmethod
    def address(number: int) -> str:
        return f"172.17.4.{200 + number}"

    @property
    def pod_ip(self) -> str:
        return f"10.32.0.{self.number}"

    async def pings(self, other: Node, size: int = 56) -> bool:
        result = await self.network.ping(other.pod_ip, data=bytes(size), timeout=5)
        return result is not None and result.ok


async def start(
    world: World, count: int, settings: MeshSettings | None = None, *, mtu: int = 1376
) -> list[Node]:
    segment = Segment(world)
    nodes = [Node(world, segment, n, settings or MeshSettings(), mtu) for n in range(1, count + 1)]
    await asyncio.sleep(0.1)
    for node in nodes[1:]:
        node.daemon.connect([nodes[0].address(1)])
    await world.until(
        lambda: all(len(node.mesh.routes.unicast) == count for node in nodes), within_s=10
    )
    return nodes


@pytest.mark.parametrize("password", [None, b"secret"], ids=["plain", "encrypted"])
def test_bridges_are_one_segment(password: bytes | None) -> None:
    async def scenario(world: World) -> None:
        one, two, three = await start(world, 3, MeshSettings(password=password))
        for here in (one, two, three):
            for there in (one, two, three):
                assert await here.pings(there)
        assert await two.pings(three, 1376 - 28)
        # Peers name real addresses, people see emulated ones.
        addresses = {link.address.partition(":")[0] for link in one.mesh.topology.own.connections}
        assert addresses == {"127.9.0.2", "127.9.0.3"}
        shown = {one.mesh.shown_address(address) for address in addresses}
        assert shown == {"172.17.4.202", "172.17.4.203"}
        assert [each.sleeve and each.sleeve.mtu for each in one.mesh.connections.values()] == [
            1414 if password else 1438
        ] * 2

    simulate(scenario)


@pytest.mark.parametrize("mtu", [1376, 8000])
@pytest.mark.slow
def test_a_connection_of_pods_carries_data(mtu: int) -> None:
    data = bytes(range(256)) * 2000

    async def scenario(world: World) -> None:
        one, two = await start(world, 2, mtu=mtu)

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            writer.write(await reader.readexactly(len(data)))
            await writer.drain()
            writer.close()

        await two.network.start_server(serve, two.pod_ip, 80)
        reader, writer = await one.network.open_connection(two.pod_ip, 80)
        writer.write(data)
        assert await reader.readexactly(len(data)) == data
        writer.close()

    simulate(scenario)


def test_packets_that_are_too_big_for_the_mesh() -> None:
    async def scenario(world: World) -> None:
        one, two = await start(world, 2, mtu=8000)
        with one.network.open_ping() as sock:
            sock.send(two.pod_ip, 1, bytes(4000), dont_fragment=False)
            answer = await sock.receive()
            assert (answer.icmp_type, len(answer.data)) == (0, 4000)
            sock.send(two.pod_ip, 2, bytes(4000), dont_fragment=True)
            answer = await sock.receive()
            assert (answer.icmp_type, answer.code) == (3, 4)
        assert one.kernel.root.path_mtu(parse_ip(two.pod_ip)) == 1438

    simulate(scenario)


def test_a_link_fault_and_a_detour_around_it() -> None:
    async def scenario(world: World) -> None:
        one, two, three = await start(world, 3)
        world.fabric.partition([one.host], [two.host])
        assert not await one.pings(two)
        await world.until(
            lambda: (
                one.mesh.routes.unicast.get(two.mesh.topology.own.name)
                == three.mesh.topology.own.name
            ),
            within_s=70,
        )
        await asyncio.sleep(2)
        assert await one.pings(two)
        world.fabric.heal()
        await world.until(lambda: len(one.mesh.connections) == 2, within_s=400)

    simulate(scenario)


def test_the_nodes_firewall_stops_the_mesh() -> None:
    async def scenario(world: World) -> None:
        one, two = await start(world, 2)
        rules: Any = one.kernel.root.netfilter
        rules.restore("*filter\n-A INPUT -p udp --dport 6783 -j DROP\nCOMMIT\n")
        assert not await one.pings(two)
        await world.until(lambda: not one.mesh.connections, within_s=70)
        reasons = [e.connection.close_reason for e in one.events if hasattr(e, "connection")]
        assert "timed out waiting for UDP heartbeat" in reasons

    simulate(scenario)


def test_a_trace_shows_every_peer_on_the_path() -> None:
    async def scenario(world: World) -> None:
        _, two, three = nodes = await start(world, 3, MeshSettings(discovery=False))
        assert await two.pings(three)
        wanted = TraceFilter.icmp(0, 7, b"the probe")
        traces = [node.kernel.trace_arm(wanted) for node in nodes]
        result = await two.network.ping(three.pod_ip, seq=7, data=b"the probe", timeout=5)
        assert result is not None
        # The second and third know each other only through the first, whose bridge sees nothing.
        steps = [[(each.stage, each.detail) for each in trace.steps] for trace in traces]
        assert ("device", "vethwe-bridge transmits") in steps[1]
        assert ("device", "vethwe-bridge receives") in steps[2]
        assert not any("vethwe" in detail for _, detail in steps[0])
        relayed = next(each for each in traces[0].steps if each.detail == "eth0 transmits")
        assert relayed.packet.startswith("IP 172.17.4.201.6783 > 172.17.4.203.6783: UDP, length ")
        names = [
            format_mac(node.mesh.topology.own.name.to_bytes(6, "big")) for node in (two, three)
        ]
        assert f"weave {names[0]} > {names[1]}: IP 10.32.0.2 > 10.32.0.3: ICMP" in relayed.packet

    simulate(scenario)
